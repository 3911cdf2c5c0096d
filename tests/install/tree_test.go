package install

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// copyTree copies the regular files that a commit of a working tree would have into a new directory.
func copyTree(t *testing.T, tree fs.FS) string {
	t.Helper()
	gitignore, _ := fs.ReadFile(tree, ".gitignore") // without it all files are copied
	patterns := append(strings.Split(string(gitignore), "\n"), ".git")
	dir := t.TempDir()
	storetest.Must(t, fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		ignored := slices.ContainsFunc(patterns, func(pattern string) bool { return ignores(pattern, name, entry) })
		switch {
		case ignored && entry.IsDir():
			return fs.SkipDir
		case entry.IsDir():
			return os.MkdirAll(filepath.Join(dir, name), 0o777)
		case ignored || !entry.Type().IsRegular():
			return nil
		}
		content, err := fs.ReadFile(tree, name)
		if err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(dir, name), content, 0o666)
	}))
	return dir
}

// ignores reports whether a line of .gitignore matches a file. It knows neither negation nor "**".
func ignores(pattern, name string, entry fs.DirEntry) bool {
	pattern, onlyDirs := strings.CutSuffix(pattern, "/")
	if !strings.Contains(pattern, "/") {
		name = entry.Name()
	}
	matches, _ := path.Match(strings.TrimPrefix(pattern, "/"), name) // a malformed pattern matches nothing
	return matches && (entry.IsDir() || !onlyDirs)
}

// A store or a binary in the working tree would exceed the limits of a module zip.
func TestCopyOmitsIgnoredFiles(t *testing.T) {
	tree := fstest.MapFS{".gitignore": {Data: []byte("/warmlog\n/data/\n*.prof\n")}}
	kept := map[string]bool{
		"cmd/warmlog/main.go": true, "docs/data/a": true,
		"warmlog": false, "data/commitlog/0": false, "bench/cpu.prof": false, ".git": false,
	}
	for name := range kept {
		tree[name] = &fstest.MapFile{}
	}
	dir := copyTree(t, tree)
	for name, want := range kept {
		if _, err := os.Stat(filepath.Join(dir, name)); (err == nil) != want {
			t.Errorf("%s: kept %v, want %v", name, err == nil, want)
		}
	}
}
