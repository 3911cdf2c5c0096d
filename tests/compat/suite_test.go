package compat

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// list is a file beside the baseline of a release, which names tests of that release that need not pass.
type list string

const (
	correctedList list = "corrected-tests.txt" // they expect a wrong result, and must fail
	racyList      list = "racy-tests.txt"      // they have a race of their own, and may pass or fail
)

// excuses has the lists of the tests or subtests of one package, by their names.
type excuses map[string]list

var listEntry = regexp.MustCompile(`^(\S+) (Test\S+): \S`)

// readExcuses reads the lists in a directory, and returns their entries by package.
func readExcuses(dir string) (map[string]excuses, error) {
	all := map[string]excuses{}
	for _, p := range releasedPackages {
		all[p] = excuses{}
	}
	for _, l := range []list{correctedList, racyList} {
		file := filepath.Join(dir, string(l))
		text, err := os.ReadFile(file)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		for i, line := range strings.Split(string(text), "\n") {
			switch entry := listEntry.FindStringSubmatch(line); {
			case line == "" || line[0] == '#':
			case entry == nil || all[entry[1]] == nil:
				return nil, fmt.Errorf("%s:%d: want PACKAGE TEST: REASON, with one of %v", file, i+1, releasedPackages)
			case all[entry[1]][entry[2]] != "":
				return nil, fmt.Errorf("%s:%d: %s is listed twice", file, i+1, entry[2])
			default:
				all[entry[1]][entry[2]] = l
			}
		}
	}
	return all, nil
}

// result is the last action of a test in the output of test2json.
type result string

const (
	unfinished result = "run"
	passed     result = "pass"
	failed     result = "fail"
	skipped    result = "skip"
)

// report describes one run of a test program.
type report struct {
	results map[string]result // of tests and subtests
	text    string            // the output, except that of the tests that have passed or were skipped
	err     error             // of the program
}

// suite is the compiled tests of one package of a release.
type suite struct {
	root, dir, program string   // dir is relative to the root of the workspace
	selected, excluded []string // the black-box tests, and the others
}

// run runs the short tests that the flags select.
func (s suite) run(flags ...string) report {
	args := []string{
		"tool", "test2json", s.program, "-test.v=test2json", "-test.short", "-test.parallel=4", "-test.timeout=20m",
	}
	cmd := goInWorkspace(s.root, s.dir, append(args, flags...)...)
	cmd.Env = append(cmd.Env, "WARMLOG_TESTS=")
	out, err := cmd.CombinedOutput()
	r := report{results: map[string]result{}, err: err}
	type event struct {
		Action       result
		Test, Output string
	}
	var events []event
	for line := range bytes.Lines(out) {
		var e event
		if json.Unmarshal(line, &e) != nil {
			e = event{Output: string(line)} // from the go command
		}
		if e.Test != "" && slices.Contains([]result{unfinished, passed, failed, skipped}, e.Action) {
			r.results[e.Test] = e.Action
		}
		events = append(events, e)
	}
	var text strings.Builder
	for _, e := range events {
		if end := r.results[e.Test]; end != passed && end != skipped && !strings.HasPrefix(e.Output, "=== ") {
			text.WriteString(e.Output)
		}
	}
	r.text = text.String()
	return r
}

// patternOf returns the pattern of go test for one test or subtest.
func patternOf(name string) string {
	return "^" + strings.ReplaceAll(regexp.QuoteMeta(name), "/", "$/^") + "$"
}

// judge runs each test once, and returns their numbers and what is wrong. Each listed test gets a process of its own,
// because its failure may be a panic, or leave goroutines behind.
func (s suite) judge(listed excuses, run func(flags ...string) report) (summary string, faults []string) {
	names := slices.Sorted(maps.Keys(listed))
	patterns, ends := make([]string, len(names)), make([]result, len(names))
	var runs sync.WaitGroup // a test that waits for a former result fails only after minutes
	for i, name := range names {
		patterns[i] = patternOf(name)
		runs.Go(func() { ends[i] = run("-test.run", patterns[i]).results[name] })
	}
	r := run("-test.skip", strings.Join(patterns, "|"))
	runs.Wait()
	for i, name := range names {
		switch end := ends[i]; {
		case end == "":
			faults = append(faults, fmt.Sprintf("%s is no black-box test: remove it from %s", name, listed[name]))
		case end == passed && listed[name] == correctedList:
			faults = append(faults, fmt.Sprintf("%s passes: remove it from %s", name, listed[name]))
		}
	}

	count := map[result]int{}
	for _, name := range s.selected {
		if listed[name] == "" {
			count[r.results[name]]++
		}
	}
	if r.err != nil {
		faults = append(faults, fmt.Sprintf("repair the code, or add a corrected result to %s: %v\n%s",
			correctedList, r.err, r.text))
	}
	if missing := count[""] + count[unfinished]; missing > 0 {
		faults = append(faults, fmt.Sprintf("%d tests have no result", missing))
	}
	all := len(s.selected) + len(s.excluded)
	if 3*count[passed] <= 2*all {
		faults = append(faults, fmt.Sprintf("only %d of %d tests passed, want over two thirds", count[passed], all))
	}
	summary = fmt.Sprintf("%d tests, %d passed, %d failed, %d skipped, %d entries in lists, %d reach into internals %v",
		all, count[passed], count[failed], count[skipped], len(listed), len(s.excluded), s.excluded)
	return summary, faults
}

func TestSuiteFailsUnlessResultsAndListsAgree(t *testing.T) {
	type results = map[string]result
	const corrected, racy = correctedList, racyList
	for _, row := range []struct {
		changed results // the other tests pass
		listed  excuses
		want    string // a part of the faults; empty: there are none
	}{
		{nil, nil, ""},
		{results{"TestA": failed}, nil, "repair the code"},
		{results{"TestA": failed}, excuses{"TestA": corrected}, ""},
		{results{"TestA/x": failed}, excuses{"TestA/x": corrected}, ""},
		{results{"TestA/x": failed, "TestA/y": failed}, excuses{"TestA/x": corrected}, "repair the code"},
		{results{"TestA": failed}, excuses{"TestA": racy}, ""},
		{nil, excuses{"TestA": racy}, ""},
		{nil, excuses{"TestA": corrected}, "TestA passes"},
		{nil, excuses{"TestZ": corrected}, "TestZ is no black-box test"},
		{nil, excuses{"TestA/z": racy}, "TestA/z is no black-box test"},
		{results{"TestA": unfinished}, nil, "1 tests have no result"},
		{results{"TestA": skipped, "TestB": skipped}, nil, "only 2 of 4 tests"},
	} {
		s := suite{selected: []string{"TestA", "TestB", "TestC", "TestD"}}
		_, faults := s.judge(row.listed, func(flags ...string) report {
			r := report{results: results{"TestA": passed, "TestB": passed, "TestC": passed, "TestD": passed}}
			maps.Copy(r.results, row.changed)
			maps.DeleteFunc(r.results, func(name string, _ result) bool {
				return slices.Contains(strings.Split(flags[1], "|"), patternOf(name)) == (flags[0] == "-test.skip")
			})
			if slices.Contains(slices.Collect(maps.Values(r.results)), failed) {
				r.err = errors.New("exit status 1")
			}
			return r
		})
		if got := strings.Join(faults, "\n"); !strings.Contains(got, row.want) || row.want == "" && got != "" {
			t.Errorf("%v with %v: got %q, want %q", row.changed, row.listed, got, row.want)
		}
	}
}

func TestEntryOfListNeedsPackageTestAndReason(t *testing.T) {
	const first = "# A comment.\nnode TestA/x: a reason\n"
	for _, line := range []string{"", "node TestB", "node TestB: ", "nodes TestB: a reason", "node TestA/x: again"} {
		dir := t.TempDir()
		storetest.Must(t, os.WriteFile(filepath.Join(dir, string(correctedList)), []byte(first+line), 0o666))
		all, err := readExcuses(dir)
		if line == "" && all["node"]["TestA/x"] != correctedList {
			t.Errorf("got %v, %v", all, err)
		}
		if line != "" && !strings.Contains(fmt.Sprint(err), "corrected-tests.txt:3") {
			t.Errorf("%q: %v", line, err)
		}
	}
}
