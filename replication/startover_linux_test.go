package replication_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

func TestHistoryIsKeptOnAFullDisk(t *testing.T) {
	t.Parallel()
	for name, isSeparate := range map[string]bool{"of the store": false, "of the log alone": true} {
		t.Run(name, func(t *testing.T) {
			disk := disktest.New(t, 32)
			paths := layout.Store(filepath.Join(disk, "store"))
			quarantine := paths.Quarantine()
			if isSeparate {
				paths = layout.Store(t.TempDir())
				must(t, os.Mkdir(filepath.Join(disk, "log"), 0o700))
				must(t, os.Symlink(filepath.Join(disk, "log"), paths.CommitLog()))
				quarantine = paths.LogQuarantine()
			}
			dir := t.TempDir()
			master := startOn(t, dir, retaining(t, dir), masterOptions(replication.Options{}))
			awaitReady(t, master)
			slave := start(t, string(paths), slaveOf(master, "slave"))
			master.fill(0, 300)
			caughtUp(t, slave, master)
			segments := len(slave.store.Segments())
			slave.stop()
			store := open(t, string(paths))
			for next := int64(300); master.store.Stats().Min <= store.Stats().Written; next += 300 {
				master.fill(next, 300)
				_, err := master.store.Retain(t.Context())
				must(t, err)
			}

			filler := disktest.Fill(t, disk)
			slave = startOn(t, string(paths), store, slaveOf(master, "slave"))
			hasFault := func() bool {
				return slices.ContainsFunc(slave.node.Status().Faults, func(f replication.Fault) bool {
					return f.Name == "history-quarantined" && strings.Contains(f.Cause, quarantine+" ")
				})
			}
			waitfor.True(t, "the fault", hasFault)
			if kept, err := fsutil.List(quarantine); err != nil || len(kept) != segments {
				t.Errorf("quarantine has %q, want %d segments: %v", kept, segments, err)
			}
			disktest.Free(t, filler)
			caughtUp(t, slave, master)

			slave.stop()
			slave = start(t, string(paths), slaveOf(master, "slave"))
			if notes := slave.store.Notes(); len(notes) > 0 || !hasFault() {
				t.Errorf("after a restart the notes are %q, and the faults %v", notes, slave.node.Status().Faults)
			}
			must(t, os.RemoveAll(quarantine))
			waitfor.True(t, "the end of the fault", func() bool { return len(slave.node.Status().Faults) == 0 })
		})
	}
}
