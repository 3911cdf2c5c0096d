package replication

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/replication/internal/core"
)

// The file has no reserve here, as if another process took all the space that the reserve frees.
func TestStateIsSavedWithoutFreeSpace(t *testing.T) {
	disktest.Each(t, func(t *testing.T, kind disktest.Kind) {
		if kind == disktest.Btrfs {
			t.Skip("skipped by design: btrfs needs space to overwrite a block")
		}
		disk := kind.New(t, 16)
		f := &stateFile{paths: layout.Store(disk), writing: newLock()}
		storetest.Must(t, os.Mkdir(filepath.Dir(f.paths.Replication()), 0o700))
		for i, doubt := range []string{"first", "second", "a longer third one", "short", ""} {
			if i >= 2 { // a node saves when it starts, and when it follows or leads
				disktest.Fill(t, disk)
			}
			storetest.Must(t, f.save(core.State{Doubt: doubt}))
			var saved core.State
			if storetest.Must(t, f.file().Read(&saved)); saved.Doubt != doubt {
				t.Fatalf("the file has %q, want %q", saved.Doubt, doubt)
			}
		}
	})
}
