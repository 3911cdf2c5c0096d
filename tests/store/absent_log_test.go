package store_test

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/fixtures"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// The disk with log and queues is not mounted. Only RocketMQ's checkpoint shows that there were messages.
func TestAbsentLogIsRefusedBeforeAnyChange(t *testing.T) {
	for _, name := range []string{"4.9.7-clean", "5.3.3-killed", "5.5.0-clean"} {
		paths := layout.Store(filepath.Join(fixtures.Unpack(t, name), "store"))
		must(t, errors.Join(os.RemoveAll(paths.CommitLog()), os.RemoveAll(paths.ConsumeQueue())))
		before := storetest.Tree(t, string(paths))
		for _, role := range []getmessage.Role{getmessage.Master, getmessage.Slave} {
			_, err := warmlog.Open(string(paths), warmlog.Options{Role: role})
			if !errors.Is(err, warmlog.ErrLogMissing) {
				t.Fatalf("%s: %v", name, err)
			}
		}
		if after := storetest.Tree(t, string(paths)); !maps.Equal(after, before) {
			t.Errorf("%s before: %v\nafter: %v", name, before, after)
		}
	}
}

// A start-over has reset the state, and the process dies before it has replaced RocketMQ's checkpoint.
func TestOutdatedCheckpointAfterStartOverIsNoLoss(t *testing.T) {
	s := storetest.Create(t, t.TempDir(), warmlog.Options{})
	storetest.Append(t, s, "orders", 0, 0, 5)
	paths := layout.Store(s.Dir())
	must(t, errors.Join(s.Close(), os.RemoveAll(paths.CommitLog()), os.RemoveAll(paths.ConsumeQueue())))
	checkpoint, err := layout.ReadCheckpoint(paths.Checkpoint())
	must(t, err)
	state, _, err := layout.OpenState(paths.State())
	must(t, err)
	must(t, errors.Join(state.Update(func(st *layout.State) { *st = layout.State{} }), state.Close()))
	if checkpoint.PhysicTime == 0 {
		t.Fatal("the checkpoint names no record")
	}
	storetest.Create(t, s.Dir(), warmlog.Options{Role: getmessage.Slave})
}

func TestFlippedBitInCheckpointOfEmptyStoreIsNoLoss(t *testing.T) {
	s := storetest.Create(t, t.TempDir(), warmlog.Options{Role: getmessage.Slave})
	must(t, s.Close())
	storetest.Flip(t, layout.Store(s.Dir()).Checkpoint(), 0, 0)
	storetest.Create(t, s.Dir(), warmlog.Options{Role: getmessage.Slave})
}
