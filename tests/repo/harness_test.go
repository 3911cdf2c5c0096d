package repo_test

import (
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// chanceCauses are ways to write a test that fails by chance, each with the helper to use instead. A pattern that
// begins with a fixed text is found many times faster.
var chanceCauses = []struct {
	pattern *regexp.Regexp
	helper  string
}{
	{regexp.MustCompile(`testing\.AllocsPerRun\(`), "package allocs"},
	{regexp.MustCompile(`\.TotalAlloc\b`), "package allocs"},
	{regexp.MustCompile(`\.Mallocs\b`), "package allocs"},
	{regexp.MustCompile(`net\.Listen\("tcp", "[^"]*:0"\)`), "testport.Listen"},
	{regexp.MustCompile(`os\.Remove\([\w.]*filler\)`), "disktest.Free"},
}

// withoutHarness need not use these helpers.
var withoutHarness = []string{
	"bench", "broker/scale_test.go", // they report figures, and assert none
	"examples/redis",                        // cannot import internal packages
	"replication/raftlease/example_test.go", // users copy it
	"tests/repo/harness_test.go",
}

// findChanceCauses returns where the tests of a tree have one of chanceCauses.
func findChanceCauses(t *testing.T, tree fs.FS) (all []string) {
	must(t, fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && name != "." && entry.Name()[0] == '.' {
			return fs.SkipDir
		}
		isExempt := slices.ContainsFunc(withoutHarness, func(place string) bool { return isWithin(name, place) })
		if isExempt || !strings.HasSuffix(name, "_test.go") {
			return nil
		}
		text, err := fs.ReadFile(tree, name)
		for _, cause := range chanceCauses {
			if found := cause.pattern.Find(text); found != nil {
				all = append(all, fmt.Sprintf("%s has %s: use %s", name, found, cause.helper))
			}
		}
		return err
	}))
	return all
}

func TestTestsShareNoCountersAndPorts(t *testing.T) {
	for _, found := range findChanceCauses(t, os.DirFS(".")) {
		t.Error(found)
	}
	const text = `testing.AllocsPerRun(1, f); net.Listen("tcp", "127.0.0.1:0")`
	for file, want := range map[string]int{"node/a_test.go": 2, "node/a.go": 0, "bench/a_test.go": 0} {
		if got := findChanceCauses(t, fstest.MapFS{file: {Data: []byte(text)}}); len(got) != want {
			t.Errorf("%s: found %q", file, got)
		}
	}
}
