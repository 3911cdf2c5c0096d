package compat

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/storetest"
)

func TestExportedNamesAreKept(t *testing.T) {
	t.Parallel()
	current, err := apiOf(source(t))
	storetest.Must(t, err)
	guard(t, "api.txt", current, compareAPI)
}

var buildAPIDiff = sync.OnceValues(func() (string, error) {
	program := filepath.Join(workDir, "apidiff")
	_, err := goCommand("apidiff", "build", "-o", program, ".")
	return program, err
})

// compareAPI is the comparison of declarations.
func compareAPI(old, current string) ([]string, error) {
	program, err := buildAPIDiff()
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(workDir, "api-")
	if err != nil {
		return nil, err
	}
	err = errors.Join(
		os.WriteFile(filepath.Join(dir, "old.go"), []byte(old), 0o666),
		os.WriteFile(filepath.Join(dir, "current.go"), []byte(current), 0o666),
	)
	if err != nil {
		return nil, err
	}
	out, err := outputOf(dir, program, sourceDir, "old.go", "current.go")
	if err != nil {
		return nil, err
	}
	return apiBreaks(string(out)), nil
}

// apiBreaks rewrites the lines of apidiff in the names of the module. A removed package is one break.
func apiBreaks(report string) (breaks []string) {
	report = originalNames(report)
	for line := range strings.Lines(report) {
		line = strings.TrimSpace(line)
		path, rest, _ := strings.Cut(strings.TrimLeft(line, "(*"), ".")
		if change, ok := strings.CutPrefix(rest, packageMark); ok {
			breaks = append(breaks, "package "+path+change)
		} else if !strings.Contains("\n"+report, "\n"+path+"."+packageMark+": removed") {
			breaks = append(breaks, line)
		}
	}
	slices.Sort(breaks)
	return breaks
}

func TestAPIIsJudgedAsUsersSeeIt(t *testing.T) {
	t.Parallel()
	const (
		queue = `type Entry struct{ Size int }; func (Entry) End() int { return 0 }`
		moved = `queue: import "warmlog/internal/entry"; type Entry = entry.Entry`
		log   = `log: import "warmlog/queue"
			const Ratio = 0.5
			type Reader interface{ Read() queue.Entry }
			type Record struct{ queue.Entry; Topic string }
			type Mark[T any] struct{ at T }
			func (m *Mark[P]) At() P { return m.at }
			func NewMark[T any]() *Mark[T] { return nil }`
	)
	edit := func(from, to string) []string {
		return []string{"queue:" + queue, strings.Replace(log, from, to, 1)}
	}
	type row struct {
		packages []string
		want     string // a part of the breaks; empty: there are none
	}
	old, err := apiOf(sampleModule(t, "queue:"+queue, log, "broker/acl: type User struct{}"))
	storetest.Must(t, err)
	storetest.Each(t, map[string]row{
		"added field":    {edit("Topic string", "Topic, Tags string"), ""},
		"added package":  {append(edit("", ""), "more: type T int"), ""},
		"private field":  {edit("at T", "at, next T"), ""},
		"moved type":     {[]string{"internal/entry:" + queue, moved, log}, ""},
		"removed field":  {edit("Topic", "topic"), "log.Record.Topic: removed"},
		"removed method": {edit("At()", "at2()"), "(*log.Mark[T]).At: removed"},
		"added method":   {edit("Read()", "Close(); Read()"), "log.Reader.Close: added"},
		"sealed":         {edit("Read()", "close(); Read()"), "added unexported method"},
		"changed result": {edit("Read() ", "Read() *"), "log.Reader.Read: changed from func() queue.Entry to"},
		"changed value":  {edit("0.5", "0.25"), "log.Ratio: value changed from 0.5 to 0.25"},
		"not embedded":   {edit("{ queue.Entry", "{ Entry queue.Entry"), "log.Record.Size: removed"},
		"not comparable": {edit("Topic string", "Topic string; b []byte"), "log.Record: old is comparable"},
		"moved and changed": {
			[]string{"internal/entry:" + strings.Replace(queue, "Size int", "Size int8", 1), moved, log},
			"queue.Entry.Size: changed from int to int8",
		},
	}, func(t *testing.T, row row) {
		current, err := apiOf(sampleModule(t, row.packages...))
		storetest.Must(t, err)
		breaks, err := compareAPI(old, current)
		storetest.Must(t, err)
		const removed = "package broker/acl: removed" // in each row
		rest := slices.DeleteFunc(slices.Clone(breaks), func(text string) bool { return text == removed })
		if len(rest) == len(breaks) {
			t.Errorf("the removed package is not in %q", breaks)
		}
		got := strings.Join(rest, "\n")
		if !strings.Contains(got, row.want) || row.want == "" && got != "" {
			t.Errorf("got %q, want %q", got, row.want)
		}
	})
}
