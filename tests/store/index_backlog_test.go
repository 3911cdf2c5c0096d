package store_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/tempdir"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

// keyedStore has a large index, and messages of 16 KiB with a key each.
type keyedStore struct {
	*warmlog.Store
	offsets []int64
}

func newKeyedStore(t *testing.T, dir string, indexEntries int) *keyedStore {
	o := warmlog.Options{SegmentSize: 16 << 20, QueueFileSize: 20 << 16, IndexEntries: indexEntries}
	return &keyedStore{Store: storetest.Create(t, dir, o)}
}

// grow appends until the log has a size.
func (s *keyedStore) grow(t *testing.T, size int64) {
	m := message.Message{Topic: "orders", Body: make([]byte, 16<<10)}
	for _, end := s.Bounds(); end < size; _, end = s.Bounds() {
		m.Keys = fmt.Sprint("order-", len(s.offsets))
		at, err := s.Append(t.Context(), &m)
		must(t, err)
		s.offsets = append(s.offsets, at.PhysicalOffset)
	}
}

// state returns the state file once it is as wanted.
func (s *keyedStore) state(t *testing.T, what string, wanted func(layout.State) bool) layout.State {
	return waitfor.State(t, what, func() (layout.State, bool) {
		state, err := layout.ReadState(layout.Store(s.Dir()).State())
		return state, err == nil && wanted(state)
	})
}

// findsKeys checks that a store finds some of the keys, and does not scan the log for them.
func (s *keyedStore) findsKeys(t *testing.T, store *warmlog.Store) {
	t.Helper()
	for _, n := range []int{0, 1, len(s.offsets) / 2, len(s.offsets) - 1} {
		cost := storetest.Cost(t, func() {
			found, err := store.FindByKey(t.Context(), warmlog.KeyQuery{Topic: "orders", Key: fmt.Sprint("order-", n)})
			if must(t, err); !slices.Equal(found.Offsets, s.offsets[n:n+1]) || len(found.Corrupt) > 0 {
				t.Errorf("key %d: %+v, want %d", n, found, s.offsets[n])
			}
		})
		if cost.Bytes > 8<<20 {
			t.Errorf("the search for key %d reads %d bytes", n, cost.Bytes)
		}
	}
}

// A checkpoint in the background does not write the slot table for a few thousand keys. Searches find them
// nevertheless, also after a kill.
func TestBackgroundCheckpointLeavesKeysInMemory(t *testing.T) {
	const entries = 4_000_000
	s := newKeyedStore(t, t.TempDir(), entries)
	s.grow(t, 2<<20)
	must(t, s.Dispatch(t.Context()))
	must(t, s.Checkpoint(t.Context()))
	_, indexed := s.Bounds()
	s.grow(t, 36<<20)
	state := s.state(t, "a checkpoint", func(state layout.State) bool { return state.Dispatched > indexed })
	if state.Indexed != indexed {
		t.Errorf("the index is synced up to %d, want %d", state.Indexed, indexed)
	}
	must(t, s.Dispatch(t.Context()))
	s.findsKeys(t, s.Store)

	killed := storetest.CopyRunning(t, s.Dir())
	recovered := newKeyedStore(t, killed, entries)
	s.findsKeys(t, recovered.Store)
	must(t, recovered.Close())
	s.findsKeys(t, storetest.Open(t, killed, warmlog.Options{})) // it has only the files
}

// After a kill, Open adds the keys of at most 256 MiB of the log.
func TestIndexBacklogIsBounded(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped by -short")
	}
	const size = 300 << 20
	s := newKeyedStore(t, tempdir.OnDisk(t), 100_000_000)
	s.grow(t, size)
	s.state(t, "a sync of the index", func(state layout.State) bool { return state.Indexed >= size-256<<20 })
	s.findsKeys(t, s.Store)
}

// The last record of an index file may have more keys in the next one, so a search reads it. It must not scan the
// segment up to there.
func TestSearchReadsOnlyTheLastIndexedRecord(t *testing.T) {
	s := newKeyedStore(t, t.TempDir(), 4000)
	s.grow(t, 15<<20)
	must(t, s.Close())
	s.findsKeys(t, storetest.Open(t, s.Dir(), warmlog.Options{}))
}
