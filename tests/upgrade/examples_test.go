package upgrade_test

import (
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// An overlay puts the examples into the working tree, where the build cache has all that they import. go list compiles
// them without linking.
func TestExamplesOfLastReleaseCompile(t *testing.T) {
	t.Parallel()
	const folder = "tests/upgrade/testdata/examples"
	examples := filepath.Join(lastRelease.source(t), "examples")
	files, packages := map[string]string{}, map[string]bool{}
	storetest.Must(t, fs.WalkDir(os.DirFS(examples), ".", func(name string, _ fs.DirEntry, err error) error {
		path := filepath.Join(examples, name)
		if _, err := os.Stat(filepath.Join(path, "go.mod")); err == nil {
			return fs.SkipDir // a module of its own
		}
		if strings.HasSuffix(name, ".go") && !strings.HasSuffix(name, "_test.go") {
			files[filepath.Join(folder, name)], packages["./"+filepath.Join(folder, filepath.Dir(name))] = path, true
		}
		return err
	}))
	if len(packages) < 2 {
		t.Fatalf("the examples are %v", packages)
	}
	overlay, err := writeOverlay(filepath.Join(t.TempDir(), "overlay.json"), files)
	storetest.Must(t, err)
	args := []string{"-C", moduleRoot, "list", "-export", "-trimpath", "-buildvcs=false", overlay}
	list := exec.CommandContext(t.Context(), "go", slices.AppendSeq(args, maps.Keys(packages))...)
	if out, err := list.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
