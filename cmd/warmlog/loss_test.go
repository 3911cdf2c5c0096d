package main

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// readers returns the command lines that read a store.
func readers(t *testing.T, dir string) [][]string {
	return [][]string{
		{"verify", dir}, {"inspect", dir}, {"cat", dir}, {"cat", dir, "--log"}, {"diff", dir, dir},
		{"get", dir, "--topic", "orders", "--offset", "0"},
		{"find", dir, "--topic", "orders", "--key", "k"}, {"find", dir, "--topic", "orders", "--time", "now"},
		{"repair", dir}, {"repair", dir, "--dry-run"}, {"backup", dir, filepath.Join(t.TempDir(), "copy")},
	}
}

func TestCommandsRefuseADirectoryThatIsNoStore(t *testing.T) {
	store, _ := equalStores(t)
	mountPoints := t.TempDir()
	for _, name := range []string{"commitlog", "consumequeue", "lost+found"} {
		storetest.Must(t, os.Mkdir(filepath.Join(mountPoints, name), 0o755))
	}
	for _, dir := range []string{t.TempDir(), filepath.Dir(store), filepath.Join(store, "commitlog"), mountPoints} {
		before := storetest.Tree(t, dir)
		more := [][]string{{"residency", dir}, {"diff", store, dir}, {"repair", dir, "--accept-loss"}}
		for _, args := range slices.Concat(readers(t, dir), more) {
			out, errOut, code := tool(t, args...)
			if code != exitFailed || out != "" || !strings.Contains(errOut, dir+" is not a store") {
				t.Errorf("%q: exit %d, %s%s", args, code, out, errOut)
			}
		}
		if after := storetest.Tree(t, dir); !maps.Equal(after, before) {
			t.Errorf("before: %v\nafter: %v", before, after)
		}
	}
}

func TestCommandsFailForAMissingSegment(t *testing.T) {
	for name, index := range map[string]int{"middle": 1, "last": 2} {
		t.Run(name, func(t *testing.T) {
			dir, _ := equalStores(t)
			segments, _ := filepath.Glob(filepath.Join(dir, "commitlog", "*"))
			storetest.Must(t, os.Remove(segments[index]))
			for _, args := range readers(t, dir) {
				out, errOut, code := tool(t, args...)
				if code != exitFailed || !strings.Contains(out+errOut, segments[index]) {
					t.Errorf("%q: exit %d, %s", args, code, errOut)
				}
			}
		})
	}
}
