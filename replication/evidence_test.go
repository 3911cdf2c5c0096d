package replication

import (
	"cmp"
	"encoding/json"
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/replication/internal/core"
)

// A test cannot restart the machine, and needs root to mount a file system. These tests check what the core is told.

func TestMountChangesWithTheBootAndWithEitherFileSystem(t *testing.T) {
	t.Parallel()
	paths := layout.Store("store")
	mount := func(ofState, ofLog string) string {
		return mountOf(paths, func(path string) string {
			return map[string]string{paths.State(): ofState, paths.CommitLog(): ofLog}[path]
		})
	}
	first := mount("1", "2")
	if first == mount("3", "2") || first == mount("1", "3") || !strings.Contains(first, bootID()) {
		t.Errorf("the mount %q does not depend on both file systems and on the boot %q", first, bootID())
	}
	if got := mount("", "2") + mount("1", ""); got != "" {
		t.Errorf("the mount of an unknown file system is %q", got)
	}
}

func TestMachineNamesTheBootAndTheFilesOfTheStore(t *testing.T) {
	t.Parallel()
	one, other := machineOf(layout.Store(openEmpty(t).Dir())), machineOf(layout.Store(openEmpty(t).Dir()))
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if want := cmp.Or(strings.TrimSpace(string(boot)), process); one.Boot != want {
		t.Errorf("the boot is %q, want %q: %v", one.Boot, want, err)
	}
	if one.Files != "" && one.Files == other.Files {
		t.Errorf("two stores have the files %q", one.Files)
	}
}

func TestUpgradeGivesNoEvidenceForAnotherMount(t *testing.T) {
	t.Parallel()
	st := core.State{Mount: "another mount"}
	if migrateMount(&st, layout.Store(openEmpty(t).Dir())); st.Mount != "another mount" {
		t.Errorf("the mount has become %q", st.Mount)
	}
}

// The kernel reports a write that the last process has lost to the first sync of this one.
func TestLogIsInDoubtIfItsFirstSyncFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { // without syncs in the background
		o := warmlog.Options{SegmentSize: 1 << 20, QueueFileSize: 2000, Durability: warmlog.Written}
		store, err := warmlog.Open(t.TempDir(), o)
		storetest.Must(t, err)
		defer store.Close()
		storetest.Append(t, store, "orders", 0, 0, 1)
		storetest.Must(t, parts.Of(store).Appender.Close()) // each further sync fails
		states := map[*core.State]bool{{Boot: "open"}: true, {Boot: "open", Flushed: true}: false, {}: false}
		for st, doubts := range states {
			if doubt := storeDoubt(store, st); (doubt != "") != doubts {
				t.Errorf("with the boot %q and flushed %v, the doubt is %q", st.Boot, st.Flushed, doubt)
			}
		}
	})
}

// Recovery ends the log at an invalid record above the checkpoint or the high watermark. Unless that is an unfinished
// write, the node may have acknowledged it.
func TestLogIsInDoubtIfRecoveryEndsItAtACorruptRecord(t *testing.T) {
	t.Parallel()
	const records = 4
	for name, c := range map[string]struct {
		visible, invalid int // indexes of records
		isClosed, doubts bool
	}{
		"before valid records":      {visible: 0, invalid: 1, doubts: true},
		"below the high watermark":  {visible: records, invalid: records - 1, doubts: true},
		"below the last checkpoint": {visible: 1, invalid: records - 1, isClosed: true, doubts: true},
		"like an unfinished write":  {visible: records - 1, invalid: records - 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { // without checkpoints in the background
				master, at := storetest.Create(t, t.TempDir(), warmlog.Options{}), []int64{0}
				for i := range int64(records) {
					storetest.Append(t, master, "orders", 0, i, 1)
					at = append(at, parts.Of(master).Ends().Written)
				}
				log := make([]byte, at[records])
				_, err := parts.Of(master).ReadRaw(0, log)
				storetest.Must(t, err)

				o := warmlog.Options{Role: getmessage.Slave}
				slave := storetest.Create(t, t.TempDir(), o)
				storetest.Must(t, parts.Of(slave).SetVisibleLimit(at[c.visible]))
				storetest.Must(t, parts.Of(slave).AppendRaw(t.Context(), 0, log))
				if c.isClosed {
					storetest.Must(t, slave.Close())
				}
				dir := storetest.CopyRunning(t, slave.Dir())
				storetest.FlipInLog(t, dir, master.SegmentSize(), at[c.invalid]+100)
				slave = storetest.Create(t, dir, o)
				end, doubt := parts.Of(slave).Ends().Written, storeDoubt(slave, &core.State{})
				if end != at[c.invalid] || (doubt != "") != c.doubts {
					t.Errorf("the log with the records at %v ends at %d, and the doubt is %q", at, end, doubt)
				}
			})
		})
	}
}

// Format 1 records that slaves with RocketMQ's protocol may have more than the disk of its master.
func TestUncleanStopOfFormat1WithGuestsLeavesTheLogOpen(t *testing.T) {
	t.Parallel()
	store := openEmpty(t)
	file := layout.Store(store.Dir()).ReplicationFile(nil)
	storetest.Must(t, file.Write(json.RawMessage(`{"epochs":[{"number":1,"start":0,"id":"8f7f"}],"guests":true}`)))
	state, err := openState(store)
	storetest.Must(t, err)
	if state.get().Boot == "" {
		t.Error("the log counts as closed")
	}
}

func TestLogWithAMissingSegmentIsInDoubt(t *testing.T) {
	t.Parallel()
	store := storetest.Create(t, t.TempDir(), warmlog.Options{Durability: warmlog.Written})
	storetest.Append(t, store, "orders", 0, 0, 600)
	second := store.Segments()[1].File
	storetest.Must(t, store.Close())
	storetest.Must(t, os.Remove(second))
	if storeDoubt(storetest.Create(t, store.Dir(), warmlog.Options{}), &core.State{}) == "" {
		t.Error("the log passes for complete")
	}
}
