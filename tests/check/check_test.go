package check

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/long"
)

const checkout = "../.."

// sampleTests has a test with each mark. One that runs appends its name to the file ran.
const sampleTests = `package sample

import (
	"fmt"
	"os"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/long"
)

func TestPlain(t *testing.T)       { record(t) }
func TestLong(t *testing.T)        { long.Test(t); record(t) }
func TestStrict(t *testing.T)      { long.Strict(t); record(t) }
func TestFull(t *testing.T)        { long.Full(t); record(t) }
func TestWithoutRace(t *testing.T) { long.WithoutRace(t); record(t) }

func record(t *testing.T) {
	if os.Getenv("SAMPLE_FAILS") == "PACKAGE" {
		t.Fatal("a wrong result")
	}
	f, err := os.OpenFile(os.Getenv("SAMPLE_RAN"), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	fmt.Fprintln(f, "PACKAGE", t.Name(), testing.Short())
}
`

// sample is a module with the script.
type sample struct {
	t   *testing.T
	dir string
	env []string
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newSample returns a module that has only the script and the packages that it uses.
func newSample(t *testing.T) *sample {
	for _, tool := range []string{"bash", "go"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf("needs %s in PATH", tool)
		}
	}
	s := &sample{t: t, dir: t.TempDir()}
	s.write("go.mod", "module github.com/warmlog/warmlog\n\ngo 1.26\n")
	for _, pattern := range []string{"check", "internal/testing/long/*.go", "internal/testing/testreport/*.go"} {
		paths, err := filepath.Glob(filepath.Join(checkout, pattern))
		must(t, err)
		for _, path := range paths {
			text, err := os.ReadFile(path)
			must(t, err)
			if !strings.HasSuffix(path, "_test.go") {
				s.write(strings.TrimPrefix(path, checkout), string(text))
			}
		}
	}
	return s
}

// newSampleWithTests returns a module with tests in one package of each suite.
func newSampleWithTests(t *testing.T) *sample {
	long.Test(t)
	s := newSample(t)
	for _, name := range []string{"plain", "node", "tests/crash", "tests/cluster", "tests/upgrade", "tests/repo"} {
		s.write(name+"/sample_test.go", strings.ReplaceAll(sampleTests, "PACKAGE", filepath.Base(name)))
	}
	for _, name := range []string{"offline", "tests/faults", "tests/install"} {
		s.write(name+"/doc.go", "package sample\n")
	}
	return s
}

func (s *sample) write(name, text string) {
	path := filepath.Join(s.dir, name)
	must(s.t, os.MkdirAll(filepath.Dir(path), 0o700))
	must(s.t, os.WriteFile(path, []byte(text), 0o600))
}

// check runs the script, which must end with this status. It returns the output, and the tests that have run.
func (s *sample) check(status int, arguments string) (out string, ran []string) {
	s.t.Helper()
	s.write("ran", "")
	record := filepath.Join(s.dir, "ran")
	cmd := exec.Command("bash", append([]string{filepath.Join(s.dir, "check")}, strings.Fields(arguments)...)...)
	cmd.Env = slices.Concat(os.Environ(), s.env, []string{"GOWORK=off", "SAMPLE_RAN=" + record})
	output, err := cmd.CombinedOutput()
	if _, exited := errors.AsType[*exec.ExitError](err); !exited {
		must(s.t, err)
	}
	out = string(output)
	if strings.Contains(out, "FAILED: the race detector needs cgo") {
		s.t.Skip("needs cgo and a C compiler")
	}
	if cmd.ProcessState.ExitCode() != status {
		s.t.Fatalf("./check %s: %v, want the status %d:\n%s", arguments, cmd.ProcessState, status, out)
	}
	text, err := os.ReadFile(record)
	must(s.t, err)
	return out, slices.Sorted(strings.Lines(string(text)))
}

func TestArgumentsAreChecked(t *testing.T) {
	t.Parallel()
	s := newSample(t)
	if out, _ := s.check(0, "--help"); !strings.HasPrefix(out, "usage: ") {
		t.Errorf("--help has printed:\n%s", out)
	}
	for arguments, want := range map[string]string{
		"--fast":                      "unknown arguments: --fast",
		"tests":                       "unknown arguments: tests",
		"--quick --strict":            "unknown arguments: --quick --strict",
		"--lint a b":                  "unknown arguments: --lint a b",
		"--all --full":                "--all and --full exclude each other",
		"--strict --full":             "--strict and --full exclude each other",
		"--with lint --only tests":    "--with and --only exclude each other",
		"--only":                      "--only needs the name of a suite",
		"--only ,":                    "--only needs the name of a suite",
		"--strict --with tests,crash": "unknown suite: crash",
		"--since":                     "--since needs a commit of this clone",
		"--only *":                    "unknown suite: *",
	} {
		if out, _ := s.check(2, arguments); !strings.HasPrefix(out, "check: "+want+"\nusage: ") {
			t.Errorf("%s: want the message %q and the usage, got:\n%s", arguments, want, out)
		}
	}
}

// runs returns the lines that tests of a package record.
func runs(pkg string, short bool, tests ...string) (lines []string) {
	for _, test := range tests {
		lines = append(lines, fmt.Sprintln(pkg, "Test"+test, short))
	}
	return lines
}

func TestOptionsChooseTests(t *testing.T) {
	t.Parallel()
	unmarked, withLong := []string{"Plain", "WithoutRace"}, []string{"Plain", "WithoutRace", "Long"}
	for arguments, want := range map[string][]string{
		"--quick": slices.Concat(
			runs("plain", true, unmarked...), runs("cluster", true, unmarked...), runs("upgrade", true, unmarked...),
			runs("repo", true, unmarked...), runs("node", true, unmarked...)),
		"--all": slices.Concat(
			runs("plain", false, withLong...), runs("crash", false, withLong...), runs("cluster", false, withLong...),
			runs("repo", false, withLong...), runs("node", false, withLong...)),
		"--only releases": runs("upgrade", false, withLong...),
		"--strict --only tests,crashes": slices.Concat(
			runs("plain", true, "Plain"), runs("plain", false, "WithoutRace", "Long", "Strict"),
			runs("crash", false, withLong...), runs("crash", false, "Strict"),
			runs("node", false, withLong...), runs("node", false, "Strict"),
			runs("repo", false, withLong...), runs("repo", false, "Strict")),
		"--full --only tests": slices.Concat(
			runs("plain", true, "Plain"), runs("plain", false, withLong...), runs("plain", false, "Strict", "Full"),
			runs("node", true, "Plain"), runs("node", false, withLong...), runs("node", false, "Strict", "Full"),
			runs("repo", false, withLong...), runs("repo", false, "Strict", "Full")),
	} {
		t.Run(arguments, func(t *testing.T) {
			if strings.HasPrefix(arguments, "--strict") || strings.HasPrefix(arguments, "--full") {
				long.Strict(t) // compiles the standard library once more, for the race detector
			}
			t.Parallel()
			out, ran := newSampleWithTests(t).check(0, arguments)
			if slices.Sort(want); !slices.Equal(ran, want) {
				t.Errorf("got %q\nwant %q\n%s", ran, want, out)
			}
			if !strings.Contains(out, "\nok  \t") || !strings.Contains(out, "\n== passed in ") {
				t.Errorf("the output lacks results:\n%s", out)
			}
			_, skipped, _ := strings.Cut(out, "\n== skipped")
			if arguments == "--all" && !strings.Contains(skipped, "TestStrict") {
				t.Errorf("the slow variants are not listed as skipped:\n%s", out)
			}
		})
	}
}

func TestWithoutArgumentsOnlyTheEngineIsTested(t *testing.T) {
	t.Parallel()
	s := newSampleWithTests(t)
	const kill = "KillKeepsAcknowledgedMessages"
	const declaration = "func Test" + kill + "(t *testing.T) {"
	if source, err := os.ReadFile("../crash/kill_test.go"); !strings.Contains(string(source), declaration) {
		t.Fatalf("the script names a test that does not exist: %v", err)
	}
	s.write("tests/crash/kill_test.go", "package sample\nimport \"testing\"\n"+declaration+" record(t) }\n")
	want := runs("crash", false, kill)
	for short, packages := range map[bool]string{
		false: ". commitlog consumequeue pagecache getmessage message fuzz " +
			"internal/files/commitlog internal/files/consumequeue internal/files/waiters",
		true: "replication node group internal/node/workqueue schedule tests/store",
	} {
		for name := range strings.FieldsSeq(packages) {
			s.write(name+"/sample_test.go", strings.ReplaceAll(sampleTests, "PACKAGE", name))
			want = append(want, runs(name, short, "Plain", "WithoutRace")...)
		}
	}
	out, ran := s.check(0, "")
	if slices.Sort(want); !slices.Equal(ran, want) {
		t.Errorf("got %q\nwant %q\n%s", ran, want, out)
	}
	if _, rest, _ := strings.Cut(out, "\n== left out\n"); !strings.Contains(rest, "./check --all") {
		t.Errorf("the output does not name the command for the other tests:\n%s", out)
	}
}

func TestSinceSkipsOnlyUnchangedSuites(t *testing.T) {
	t.Parallel()
	s := newSampleWithTests(t)
	for _, name := range []string{"bench/peers", "bench/volume"} {
		s.write(name+"/go.mod", "module peers\n\ngo 1.26\n")
		s.write(name+"/doc.go", "package peers\n")
	}
	s.write(".golangci.yaml", "new-from-rev: none\n") // ends a suite at its linters, which would take minutes
	const commit = "-c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit -m sample"
	for _, arguments := range []string{"init", "add .", commit} {
		git := exec.Command("git", strings.Fields(arguments)...)
		git.Dir = s.dir
		if out, err := git.CombinedOutput(); err != nil {
			t.Fatalf("git %s: %v: %s", arguments, err, out)
		}
	}
	const runs, skipped = "== vet in ./bench/volume", "needs ./check --only peers"
	out, _ := s.check(0, "--only peers --since HEAD")
	if strings.Contains(out, runs) || !strings.Contains(out, skipped) {
		t.Errorf("an unchanged module is not listed as skipped:\n%s", out)
	}
	for _, change := range [][2]string{{"new.go", "package peers\n"}, {"doc.go", "package peers // changed\n"}} {
		s.write("bench/volume/"+change[0], change[1])
		if out, _ := s.check(1, "--only peers --since HEAD"); !strings.Contains(out, runs) {
			t.Errorf("the module with another %s does not run:\n%s", change[0], out)
		}
		must(t, os.RemoveAll(filepath.Join(s.dir, "bench/volume/new.go")))
	}
}

// The two packages are in suites that run beside each other.
func TestFailureIsPrintedLast(t *testing.T) {
	t.Parallel()
	for _, pkg := range []string{"plain", "crash"} {
		t.Run(pkg, func(t *testing.T) {
			t.Parallel()
			s := newSampleWithTests(t)
			s.env = []string{"SAMPLE_FAILS=" + pkg}
			out, _ := s.check(1, "--only tests,crashes")
			last := out[strings.LastIndex(out, "\n== "):]
			if !strings.HasPrefix(last, "\n== FAILED: tests") || !strings.Contains(last, "a wrong result") {
				t.Errorf("the output does not end with the failure:\n%s", out)
			}
		})
	}
}
