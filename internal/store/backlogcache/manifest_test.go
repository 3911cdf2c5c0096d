package backlogcache

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog/internal/files/layout"
)

// RocketMQ and a restore can replace records of a closed store without deleting their copies.
func TestRunsAreDroppedAfterAnotherWriter(t *testing.T) {
	store, r := layout.Store(t.TempDir()), &run{To: 100}
	segment := filepath.Join(store.CommitLog(), layout.FileName(0))
	write := func(path, content string) {
		t.Helper()
		err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(content), 0o644))
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, path := range []string{store.State(), segment, r.path(store)} {
		write(path, "old")
	}
	if err := saveManifest(store, []*run{r}); err != nil || len(takeManifest(store)) != 1 {
		t.Fatalf("the unchanged store has lost its run: %v", err)
	}

	if err := saveManifest(store, []*run{r}); err != nil {
		t.Fatal(err)
	}
	write(segment, "replaced")
	runs := takeManifest(store)
	if _, err := os.Stat(r.path(store)); len(runs) > 0 || err == nil {
		t.Errorf("%d runs are left; their file: %v", len(runs), err)
	}
}
