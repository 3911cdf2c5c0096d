package bench

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/long"
)

var startedRow = regexp.MustCompile(`(?m)^Benchmark(\S+)$`)

// startedRows runs benchmarks in their smallest size, and returns the names of those that have begun, with the names
// above them. It does not matter whether one then skips itself.
func startedRows(t *testing.T, pattern string) (names []string) {
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^$", "-test.bench="+pattern, "-test.benchtime=1x",
		"-test.short", "-test.v")
	child.Env = append(os.Environ(), "WARMLOG_TESTS=", "TMPDIR="+t.TempDir())
	out, err := child.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, match := range startedRow.FindAllSubmatch(out, -1) {
		names = append(names, string(match[1]))
	}
	return names
}

func isWithin(name, parent string) bool { return strings.HasPrefix(name+"/", parent+"/") }

func TestDotRunsOnlyTheHeadlineRows(t *testing.T) {
	long.Test(t)
	started := startedRows(t, ".")
	for _, row := range headlineRows {
		if !slices.ContainsFunc(started, func(name string) bool { return isWithin(name, row) }) {
			t.Errorf("no benchmark has the name %s", row)
		}
	}
	for _, name := range started {
		isRelated := func(row string) bool { return isWithin(name, row) || isWithin(row, name) }
		if !slices.ContainsFunc(headlineRows, isRelated) {
			t.Errorf("%s has run", name)
		}
	}
	if named := startedRows(t, "CommitMarked"); !slices.Equal(named, []string{"CommitMarked"}) {
		t.Errorf("-bench CommitMarked has run %q", named)
	}
}
