package check

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/long"
)

// git runs git in the module, without the settings of the user.
func (s *sample) git(args ...string) string {
	s.t.Helper()
	if _, err := exec.LookPath("git"); err != nil {
		s.t.Skip("needs git in PATH")
	}
	cmd := exec.Command("git", append([]string{"-c", "user.name=test", "-c", "user.email="}, args...)...)
	cmd.Dir = s.dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "GIT_CONFIG_NOSYSTEM=1"}
	out, err := cmd.CombinedOutput()
	if err != nil {
		s.t.Fatalf("%s: %v: %s", cmd, err, out)
	}
	return strings.TrimSpace(string(out))
}

// release commits all files, and enters that commit under a key in the settings of the linter.
func (s *sample) release(key string) {
	s.git("init")
	s.git("add", "--all")
	s.git("commit", "--message", "Release")
	settings, err := os.ReadFile(filepath.Join(s.dir, ".golangci.yaml"))
	if os.IsNotExist(err) {
		settings, err = os.ReadFile(filepath.Join(checkout, ".golangci.yaml"))
	}
	must(s.t, err)
	entry := key + ": " + s.git("rev-parse", "HEAD")
	s.write(".golangci.yaml", regexp.MustCompile(key+`: \w+`).ReplaceAllString(string(settings), entry))
}

// The test compiles the linters, which only a full check may take the time for.
func TestMovedLinesAreNotNewToTheLinter(t *testing.T) {
	long.Full(t)
	t.Parallel()
	const (
		header = "// Package p is a sample.\npackage p\n\nimport \"os\"\n"
		stays  = "\n// Stays is in its first file.\nfunc Stays() {\n\tos.Remove(\"stays\")\n}\n"
		moves  = "\n// Moves goes to another file, with its finding.\nfunc Moves() {\n\tos.Remove(\"moves\")\n}\n"
		added  = "\n// Added is new.\nfunc Added() {\n\tos.Remove(\"added\")\n}\n"
	)
	s := newSample(t)
	s.write("p/first.go", header+stays+moves)
	s.release("new-from-rev")

	s.write("p/first.go", header+stays)
	s.write("p/second.go", header+moves)
	s.git("add", "--all")
	s.check(0, "--lint")

	s.write("p/second.go", header+moves+added)
	out, _ := s.check(1, "--lint")
	_, summary, _ := strings.Cut(out, "== FAILED: ")
	if strings.Count(summary, "(errcheck)") != 1 || !strings.Contains(summary, "p/second.go:13:") {
		t.Errorf("want only the finding in Added:\n%s", out)
	}
}

func TestLinterLimitsTheComplexityOfNewFunctions(t *testing.T) {
	long.Full(t)
	t.Parallel()
	function := func(name string, complexity int) string {
		return "\nfunc " + name + "(f func() bool) {\n" + strings.Repeat("if f() { return }\n", complexity-1) + "}\n"
	}
	s, old := newSample(t), "package p\n"+function("Old", 30)
	s.release("new-from-rev")
	s.write("p/first.go", old)
	s.release("gocyclo-from-rev")
	s.write("p/first.go", old+function("Fits", 20)+function("Exceeds", 21))
	out, _ := s.check(1, "--lint")
	_, summary, _ := strings.Cut(out, "== FAILED: ")
	if strings.Count(summary, "(gocyclo)") != 1 || !strings.Contains(summary, "Exceeds") {
		t.Errorf("want only the finding in Exceeds:\n%s", out)
	}
}
