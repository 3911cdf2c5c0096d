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
	s.git("init")
	s.git("add", "--all")
	s.git("commit", "--message", "Release")
	settings, err := os.ReadFile(filepath.Join(checkout, ".golangci.yaml"))
	must(t, err)
	release := "new-from-rev: " + s.git("rev-parse", "HEAD")
	s.write(".golangci.yaml", regexp.MustCompile(`new-from-rev: \w+`).ReplaceAllString(string(settings), release))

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
