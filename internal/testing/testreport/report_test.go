package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// goTest runs go test -json in the sample module, and returns what the command "run" prints for it.
func goTest(t *testing.T, journal string, args ...string) string {
	t.Helper()
	if _, err := exec.LookPath("go"); err != nil {
		t.Skip("needs go in PATH")
	}
	cmd := exec.Command("go", append([]string{"test", "-json", "-vet=off"}, args...)...)
	cmd.Dir = sampleModule(t)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	events, err := cmd.Output()
	if len(events) == 0 {
		t.Fatalf("go test: %v: %s", err, &stderr)
	}
	return report(t, string(events), "run", journal)
}

// sampleModule writes a module with a test of each outcome, a package that does not compile and one without tests.
func sampleModule(t *testing.T) string {
	t.Helper()
	tests, err := os.ReadFile("testdata/sample_test.go")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, "go.mod"), "module sample\n")
	writeFile(t, filepath.Join(dir, "sample_test.go"), string(tests))
	writeFile(t, filepath.Join(dir, "broken", "broken_test.go"), "package broken\nvar _ = missing\n")
	writeFile(t, filepath.Join(dir, "untested", "untested.go"), "package untested\n")
	return dir
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func report(t *testing.T, input string, args ...string) string {
	t.Helper()
	var out strings.Builder
	if err := execute(args, strings.NewReader(input), &out); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

func newJournal(t *testing.T) string {
	return filepath.Join(t.TempDir(), "journal")
}

func TestOutputOfRun(t *testing.T) {
	for _, c := range []struct {
		name string
		args []string
		want string // matches from the beginning of the output
	}{
		{
			name: "a package that passes takes one line",
			args: []string{"-run", "Passes|Needs|Prints", "-bench", ".", "-benchtime", "1x", ".", "./untested"},
			want: `ok  \tsample\t\S+\n$`,
		},
		{
			name: "a failure has its messages and what was printed directly",
			args: []string{"-run", "Passes|Prints|Fails"},
			want: `WARNING: printed directly\n` +
				`--- FAIL: TestFails/inner \S+\n    sample_test.go:\d+: wrong\n        second line\n` +
				`--- FAIL: TestFails \S+\nFAIL\n(exit status 1\n)?FAIL\tsample\t\S+\n$`,
		},
		{
			name: "a panic has its stack",
			args: []string{"-run", "Panics"},
			want: `--- FAIL: TestPanics \S+\npanic: planted(?s:.*)sample_test.go:\d+(?s:.*)\nFAIL\tsample\t`,
		},
		{
			name: "a test that ends the process has its messages",
			args: []string{"-run", "Exits"},
			want: `--- UNFINISHED: TestExits\n    sample_test.go:\d+: last state\n(?s:.*)FAIL\tsample\t`,
		},
		{
			name: "a build failure has the error of the compiler",
			args: []string{"./broken"},
			want: `# sample/broken.*\nbroken/broken_test.go:2:9: undefined: missing\nFAIL\tsample/broken `,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			got := goTest(t, newJournal(t), c.args...)
			if !regexp.MustCompile("^" + c.want).MatchString(got) {
				t.Errorf("got:\n%s\nwant:\n%s", got, c.want)
			}
		})
	}
}

func TestInterruptedRunKeepsItsOutput(t *testing.T) {
	const events = `{"Action":"output","Package":"p","Test":"TestA","Output":"    a_test.go:1: in two"}
{"Action":"output","Package":"p","Test":"TestA","Output":" parts\n"}
signal: killed
`
	const want = "signal: killed\n--- UNFINISHED: TestA\n    a_test.go:1: in two parts\n"
	if got := report(t, events, "run", newJournal(t)); got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

func TestListHasTestsThatRanInNoRun(t *testing.T) {
	t.Parallel()
	journal := newJournal(t)
	goTest(t, journal, "-short", "-run", "Passes|Long|Needs", "-bench", ".", "-benchtime", "1x")
	goTest(t, journal, "-run", "Long")
	goTest(t, journal, "-short", "-run", "LongAndPasses")
	const want = `needs etcd in PATH
  sample: BenchmarkNeedsEtcd, TestNeedsInSubtests/etcd
needs root
  sample: TestLongAndPrivileged, TestNeedsInSubtests (2 subtests)
skipped without a message
  sample: TestNeedsUnknown
`
	if got := report(t, "", "skipped", journal); got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

func TestOnlyOmittedTestsArePostponed(t *testing.T) {
	const stay = "pass\tp\tTestPasses\t\n" +
		"skip\tp\tTestRoot\tneeds root: also with -short\n" +
		"skip\tp\tTestChild\tskipped by design: a child process\n" +
		"skip\tp\tFuzzSeeds/seed#1\t\n"
	const omitted = "skip\tr\tTestLong\tskipped by -short\n" +
		"skip\tq\tTestSizes/large\tneeds a build without the race detector: it is slow\n" +
		"skip\tq\tTestSizes/huge\tskipped by -short\n" +
		"skip\tq\tTestUnusual\ttoo slow\n"
	for lines, want := range map[string]string{
		stay:           "",
		stay + omitted: "^(TestLong|TestSizes|TestUnusual)$\nq\nr\n",
	} {
		journal := newJournal(t)
		writeFile(t, journal, lines)
		if got := report(t, "", "postponed", journal); got != want {
			t.Errorf("got:\n%s\nwant:\n%s", got, want)
		}
	}
}

func TestListWrapsLongLines(t *testing.T) {
	var lines strings.Builder
	for i := range 30 {
		fmt.Fprintf(&lines, "skip\t%s/broker\tTestNumber%02d\tneeds root\n", module, i)
	}
	journal := newJournal(t)
	writeFile(t, journal, lines.String())
	got := report(t, "", "skipped", journal)
	if !strings.HasPrefix(got, "needs root\n  ./broker: TestNumber00, ") || strings.Count(got, "TestNumber") != 30 {
		t.Errorf("the list is incomplete:\n%s", got)
	}
	for line := range strings.SplitSeq(got, "\n") {
		if len(line) > width {
			t.Errorf("a line has %d columns: %s", len(line), line)
		}
	}
}

func TestBadInputIsRefused(t *testing.T) {
	journal := newJournal(t)
	writeFile(t, journal, "pass\tp\tTestA\t\nskip\tp\n")
	err := execute([]string{"skipped", journal}, nil, nil)
	if err == nil || !strings.Contains(err.Error(), journal+":2:") {
		t.Errorf("a short line in the journal: %v", err)
	}
	for _, args := range [][]string{nil, {"run"}, {"list", journal}} {
		if err := execute(args, nil, nil); !errors.Is(err, errUsage) {
			t.Errorf("arguments %q: %v", args, err)
		}
	}
}
