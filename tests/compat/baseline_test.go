package compat

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// facts are what a user can rely on: for each subject, such as a flag or a JSON field, the forms that it can have.
// Their text has a line "SUBJECT: FORM | FORM" for each subject.
type facts map[string][]string

// add adds a subject, and forms to it.
func (f facts) add(subject string, forms ...string) {
	all := append(f[subject], forms...)
	slices.Sort(all)
	f[subject] = slices.Compact(all)
}

func (f facts) String() string {
	var text strings.Builder
	for _, subject := range slices.Sorted(maps.Keys(f)) {
		text.WriteString(strings.TrimSpace(subject+": "+strings.Join(f[subject], " | ")) + "\n")
	}
	return text.String()
}

func parseFacts(text string) (facts, error) {
	f := facts{}
	for i, line := range slices.Collect(strings.Lines(text)) {
		subject, forms, ok := strings.Cut(strings.TrimSpace(line)+" ", ": ")
		if !ok {
			return nil, fmt.Errorf("line %d is not SUBJECT: FORM: %q", i+1, line)
		}
		f.add(subject)
		if forms != "" {
			f.add(subject, strings.Split(strings.TrimSpace(forms), " | ")...)
		}
	}
	return f, nil
}

// A comparison returns the incompatible changes between two texts of a baseline file, each as "SUBJECT: CHANGE".
type comparison func(old, current string) ([]string, error)

// compareFacts is a comparison. A subject must not disappear, or have a form that its users do not expect.
func compareFacts(old, current string) (breaks []string, err error) {
	before, err := parseFacts(old)
	if err != nil {
		return nil, err
	}
	after, err := parseFacts(current)
	if err != nil {
		return nil, err
	}
	for _, subject := range slices.Sorted(maps.Keys(before)) {
		forms, exists := after[subject]
		unexpected := func(form string) bool { return !slices.Contains(before[subject], form) }
		switch {
		case !exists:
			breaks = append(breaks, subject+": removed")
		case slices.ContainsFunc(forms, unexpected):
			from := strings.Join(before[subject], " | ")
			to := strings.Join(forms, " | ")
			breaks = append(breaks, fmt.Sprintf("%s: changed from (%s) to (%s)", subject, from, to))
		}
	}
	return breaks, nil
}

// baselines returns the paths of a file in all releases that have it.
func baselines(t *testing.T, file string) []string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join("testdata", "*", file))
	storetest.Must(t, err)
	return paths
}

func readText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	storetest.Must(t, err)
	return string(text)
}

// guard compares the current text of a file with that of each release. With -record it writes the file instead.
func guard(t *testing.T, file, current string, compare comparison) {
	t.Helper()
	if *record != "" {
		dir := filepath.Join("testdata", *record)
		storetest.Must(t, os.MkdirAll(dir, 0o777))
		storetest.Must(t, os.WriteFile(filepath.Join(dir, file), []byte(current), 0o666))
		return
	}
	paths := baselines(t, file)
	if len(paths) == 0 {
		t.Fatalf("no release in testdata has %s", file)
	}
	for _, path := range paths {
		breaks, err := newBreaks(path, current, compare)
		if err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		if len(breaks) > 0 {
			release := filepath.Base(filepath.Dir(path))
			t.Errorf("incompatible with release %s (%s):\n%s", release, path, strings.Join(breaks, "\n"))
		}
	}
}

// newBreaks returns the breaks of a baseline file whose subjects are not in the known-breaks.txt beside it.
func newBreaks(path, current string, compare comparison) ([]string, error) {
	old, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	breaks, err := compare(string(old), current)
	if err != nil {
		return nil, err
	}
	list, err := os.ReadFile(filepath.Join(filepath.Dir(path), "known-breaks.txt"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	known := strings.Split(string(list), "\n")
	return slices.DeleteFunc(breaks, func(text string) bool {
		subject, _, _ := strings.Cut(text, ": ")
		return slices.Contains(known, subject)
	}), nil
}

func TestFactsMayGrowButNotChange(t *testing.T) {
	const old = "get --max: int\nget (required flags):\n.tags: null | string\n"
	for _, row := range []struct{ from, to, want string }{
		{"", "", ""},
		{"int\n", "int\nget --min: int\n", ""},
		{"null | string", "string", ""},
		{"--max", "--most", "get --max: removed"},
		{"int", "int64", "get --max: changed from (int) to (int64)"},
		{"flags):", "flags): --max", "get (required flags): changed from () to (--max)"},
		{"null |", "absent | null |", ".tags: changed from (null | string) to (absent | null | string)"},
	} {
		breaks, err := compareFacts(old, strings.Replace(old, row.from, row.to, 1))
		storetest.Must(t, err)
		if got := strings.Join(breaks, "\n"); got != row.want {
			t.Errorf("%q to %q: got %q, want %q", row.from, row.to, got, row.want)
		}
	}
	if _, err := compareFacts(old+"nonsense\n", old); err == nil || !strings.Contains(err.Error(), "line 4") {
		t.Errorf("a malformed baseline: %v", err)
	}
}

func TestKnownBreakHidesNoOther(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "commands.txt")
	storetest.Must(t, os.WriteFile(path, []byte("demo --rate: int\ndemo --rate-max: int\ndemo: command\n"), 0o666))
	storetest.Must(t, os.WriteFile(filepath.Join(dir, "known-breaks.txt"), []byte("# flags\ndemo --rate\n"), 0o666))
	breaks, err := newBreaks(path, "", compareFacts)
	storetest.Must(t, err)
	if want := []string{"demo: removed", "demo --rate-max: removed"}; !slices.Equal(breaks, want) {
		t.Errorf("got %q, want %q", breaks, want)
	}
}
