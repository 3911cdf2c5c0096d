package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/store/residency"
	"github.com/warmlog/warmlog/pagecache"
)

func TestResidencyJSON(t *testing.T) {
	store := fixture(t, "5.3.3-clean")
	out := good(t, "residency", store, "--json")
	for _, want := range []string{
		`{"host":{"ram":`, `},"prober":{"method":`, `],"queues":[{"file":`,
		fmt.Sprintf(`{"file":%q,"from":0,"to":131072,"bytes":131072,"residentBytes":`, filepath.Join(store, "commitlog", strings.Repeat("0", 20))),
		`"topic":"orders","queue":1,"from":0,"to":20,"bytes":400,"residentBytes":`,
	} {
		if !strings.Contains(out, want) {
			t.Errorf("no %s in %s", want, out)
		}
	}
	r := lines[residencyJSON](t, out)[0]
	if len(r.Segments) != 5 || len(r.Queues) != 34 || r.Host.RAM <= 0 || r.Host.Threshold != r.Host.Limit/100*40+r.Host.Limit%100*40/100 || len(r.Prober.Findings) != 2 {
		t.Errorf("%+v", r)
	}
	for _, s := range r.Segments {
		if r.Prober.Method != "unknown" && (s.Resident == nil || s.Runs == nil) {
			t.Errorf("%+v", s)
		}
	}
}

func TestResidencyText(t *testing.T) {
	store := fixture(t, "5.3.3-clean")
	out := good(t, "residency", store, "--map")
	for _, want := range []string{"\nmemory ", "\nthreshold ", "\nprober ", "\ncold reads ", "\ntail ", "\nbeginning ", "\nmiddle ", "00000000000000524288", "%RETRY%billing"} {
		if !strings.Contains(out, want) {
			t.Errorf("no %q in\n%s", want, out)
		}
	}
	if !strings.Contains(out, "unknown") && !strings.Contains(out, "  [0, ") {
		t.Error("no ranges in\n", out)
	}
}

// Unknown residency is null in JSON, and has a reason in text.
func TestResidencyUnknown(t *testing.T) {
	store := fixture(t, "5.3.3-clean")
	w, err := residency.NewWatch(store)
	if err != nil {
		t.Fatal(err)
	}
	r, err := w.Look(context.Background())
	if err != nil {
		t.Fatal(err)
	}
	r.Probers = []residency.Prober{{Prober: new(pagecache.Prober)}}
	for _, files := range [][]residency.File{r.Segments, r.Queues} {
		for i := range files {
			files[i].Known, files[i].Why = false, "not tested"
		}
	}
	if text := mustJSON(t, residencyLine(r)); strings.Count(text, `"residentBytes":null,"runs":null`) != 39 || !strings.Contains(text, `"prober":{"method":"unknown",`) {
		t.Error(text)
	}
	var text strings.Builder
	printResidency(&text, r, true)
	if strings.Count(text.String(), "?????") < 5 || strings.Count(text.String(), "\nunknown: ") != 2 {
		t.Error(&text)
	}
}

// stoppingWriter ends a context after a number of lines.
type stoppingWriter struct {
	bytes.Buffer
	lines int
	stop  func()
}

func (w *stoppingWriter) Write(b []byte) (int, error) {
	if w.lines -= bytes.Count(b, []byte("\n")); w.lines <= 0 {
		w.stop()
	}
	return w.Buffer.Write(b)
}

// --watch repeats the output, but not the notes.
func TestResidencyWatch(t *testing.T) {
	t.Parallel()
	store := fixture(t, "5.3.3-clean")
	foreign := filepath.Join(store, "commitlog", "foreign")
	if err := os.WriteFile(foreign, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	out, errOut := stoppingWriter{lines: 2, stop: stop}, bytes.Buffer{}
	code := run(ctx, []string{"residency", store, "--watch", "--json"}, strings.NewReader(""), &out, &errOut)
	if n := len(lines[residencyJSON](t, out.String())); n != 2 || code != exitGood || strings.Count(errOut.String(), foreign) != 1 {
		t.Errorf("%d lines, exit %d, %s", n, code, &errOut)
	}
}

func TestResidencyOfAFileThatCannotBeExamined(t *testing.T) {
	store := fixture(t, "5.3.3-clean")
	loop := filepath.Join(store, "commitlog", "00000000000000000001")
	if err := os.Symlink(filepath.Base(loop), loop); err != nil {
		t.Fatal(err)
	}
	out, errOut, code := tool(t, "residency", store, "--json")
	if code != exitFailed || len(lines[residencyJSON](t, out)[0].Segments) != 5 || !strings.Contains(errOut, loop) || !strings.Contains(errOut, "1 file or directory could not be examined") {
		t.Errorf("exit %d, %s%s", code, out, errOut)
	}
}

func TestStrip(t *testing.T) {
	some := residency.File{Bytes: 1000, Written: 800, Known: true,
		Runs: [][2]int64{{5000, 5100}, {5105, 5200}, {5250, 5300}, {5310, 5320}, {5599, 5600}}}
	for _, c := range []struct {
		file  residency.File
		base  int64
		width int
		want  string
	}{
		{some, 5000, 10, "█▓▒░·░··  "},
		{some, 5000, 1, "░"},
		{residency.File{Bytes: 3, Written: 3, Known: true, Runs: [][2]int64{{0, 3}}}, 0, 8, "████████"},
		{residency.File{Bytes: 80, Written: 40}, 0, 8, "????    "},
		{residency.File{Bytes: 1<<63 - 1, Written: 1<<63 - 1, Known: true}, 0, 8, "········"},
	} {
		if got := strip(&residentFile{File: c.file, base: c.base}, c.width); got != c.want {
			t.Errorf("%+v: %q; want %q", c.file, got, c.want)
		}
	}
}
