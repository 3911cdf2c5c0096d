package planted

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestBugThatNoLongerFitsIsReported(t *testing.T) {
	root := t.TempDir()
	for name, text := range map[string]string{
		"a.go":      "package a\n\nvar once, twice, twice2 int\n",
		"a_test.go": "package a\n\nfunc TestA(t *testing.T) {}\n",
	} {
		if err := os.WriteFile(filepath.Join(root, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	bug := func(file, old, test string) []Bug {
		return []Bug{{Name: "b", Test: test, Program: ".", Edits: []Edit{{File: file, Old: old, New: "changed"}}}}
	}
	sources, err := Sources(root, bug("a.go", "once", "TestA/subtest"))
	if err != nil || !strings.Contains(sources[filepath.Join(root, "a.go")], "var changed, ") {
		t.Errorf("a bug that fits: %v, %q", err, sources)
	}
	for want, bugs := range map[string][]Bug{
		`a.go has 0 times "never"`: bug("a.go", "never", "TestA"),
		`a.go has 2 times "twice"`: bug("a.go", "twice", "TestA"),
		"moved.go: no such file":   bug("moved.go", "once", "TestA"),
		"has no TestRenamed":       bug("a.go", "once", "TestRenamed"),
	} {
		if _, err := Sources(root, bugs); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %s", err, want)
		}
	}
}
