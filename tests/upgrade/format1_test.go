package upgrade_test

import (
	"bytes"
	"encoding/binary"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/cespare/xxhash/v2"
	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

const segmentSize = 64 << 10 // of all committed stores

func (f fixture) segment(off int64) string {
	return filepath.Join(f.CommitLog(), layout.FileName(off-off%segmentSize))
}

// writeOffset writes a file of format 1 with a physical offset.
func (f fixture) writeOffset(t *testing.T, name, magic string, off int64) {
	b := binary.BigEndian.AppendUint64([]byte(magic), uint64(off))
	b = binary.BigEndian.AppendUint64(b, xxhash.Sum64(b))
	storetest.Must(t, os.WriteFile(filepath.Join(f.dir(), "warmlog", name), b, 0o644))
}

func (f fixture) beginTruncation(t *testing.T, off int64) {
	f.writeOffset(t, "cut", "warmcut\x01", off)
	storetest.Must(t, layout.CreateAbort(f.Abort()))
}

func TestMigrationLeavesOnlyFormat2(t *testing.T) {
	t.Parallel()
	eachStore(t, "4e9b361-clean", func(t *testing.T, f fixture) {
		before := storetest.Tree(t, filepath.Dir(f.State()))
		storetest.Must(t, open(t, f.dir(), warmlog.Options{ReadOnly: true}).Close())
		if !maps.Equal(before, storetest.Tree(t, filepath.Dir(f.State()))) {
			t.Error("a reader has changed the store")
		}
		storetest.Must(t, open(t, f.dir(), warmlog.Options{}).Close())
		state, err := os.ReadFile(f.State())
		if err != nil || bytes.Count(state, []byte("warmlog2")) != 2 {
			t.Errorf("the state file has not two slots of format 2: %v", err)
		}
		for _, name := range []string{"queues", "shown", "temp"} {
			if _, err := os.Stat(filepath.Join(f.dir(), "warmlog", name)); err == nil {
				t.Errorf("%s is left", name)
			}
		}
	})
}

// The migration writes three sectors, and then removes files. After a crash, any of the sectors can be on disk, but no
// slot without the watermark.
func TestInterruptedMigrationIsRepeated(t *testing.T) {
	t.Parallel()
	const sector, cut, watermark = 512, 4711, 4242
	migrate := func(content []byte) (before, after []byte, state layout.State) {
		f := unpack(t, "4e9b361-slave")
		f.beginTruncation(t, cut)
		f.writeOffset(t, "shown", "warmsee\x01", watermark)
		if content != nil {
			storetest.Must(t, os.WriteFile(f.State(), content, 0o644))
		}
		before = storetest.ReadAt(t, f.State(), 0, 2*sector)
		file, _, err := layout.OpenState(f.State())
		storetest.Must(t, err)
		defer file.Close()
		if state = file.Last(); !state.Truncating || state.TruncateTo != cut || file.Watermark() != watermark {
			t.Errorf("%+v with the watermark %d", state, file.Watermark())
		}
		return before, storetest.ReadAt(t, f.State(), 0, 3*sector), state
	}
	old, migrated, want := migrate(nil)
	for i, content := range [][]byte{
		slices.Concat(old, migrated[2*sector:]),
		slices.Concat(old[:sector], migrated[sector:]),
		slices.Concat(migrated[:sector], old[sector:], migrated[2*sector:]),
		migrated,
	} {
		if _, _, got := migrate(content); got != want {
			t.Errorf("step %d: %+v, want %+v", i, got, want)
		}
	}
}

// A corrupt record below the durable offset costs only that record.
func TestDurableOffsetOfFormat1Holds(t *testing.T) {
	t.Parallel()
	f := unpack(t, "4e9b361-flushed-killed")
	i := slices.IndexFunc(f.messages, func(m stored) bool { return m.PhysicalOffset > 4*segmentSize })
	corrupt := f.messages[i]
	storetest.Flip(t, f.segment(corrupt.PhysicalOffset), corrupt.PhysicalOffset%segmentSize+100, 0)
	s := open(t, f.dir(), warmlog.Options{})
	for _, m := range f.messages {
		if _, _, err := s.Record(m.PhysicalOffset, nil); err != nil && m != corrupt {
			t.Fatalf("%+v: %v", m, err)
		}
	}
	if n := quarantined(t, f.Store); n != 0 || len(s.Corruptions()) != 1 {
		t.Errorf("%d bytes in quarantine; corrupt: %v", n, s.Corruptions())
	}
}

// The release writes its marker, removes segments from the end, shortens the last one, and then truncates the queues.
func TestTruncationOfFormat1IsCompleted(t *testing.T) {
	t.Parallel()
	const kept = 100 // messages, all in the first segment
	storetest.Each(t, map[string]int{"nothing done": 0, "a segment removed": 1, "the log cut": 3},
		func(t *testing.T, steps int) {
			f := unpack(t, "4e9b361-slave")
			cut, last := f.messages[kept].PhysicalOffset, f.messages[len(f.messages)-1]
			f.beginTruncation(t, cut)
			for _, step := range []func() error{
				func() error { return os.Remove(f.segment(2 * segmentSize)) },
				func() error { return os.Remove(f.segment(segmentSize)) },
				func() error {
					storetest.WriteAt(t, f.segment(cut), cut, make([]byte, segmentSize-cut))
					return nil
				},
			}[:steps] {
				storetest.Must(t, step())
			}

			s := open(t, f.dir(), warmlog.Options{Role: getmessage.Slave})
			wantMessages(t, s, f.messages[:kept])
			if removed := last.PhysicalOffset - cut - 2*last.Size; steps == 0 && quarantined(t, f.Store) < removed {
				t.Errorf("%d bytes in quarantine, want at least %d", quarantined(t, f.Store), removed)
			}
			storetest.Must(t, s.SetRole(t.Context(), getmessage.Master))
			storetest.Append(t, s, "new", 0, 0, 10)
			storetest.Must(t, s.Close())

			s = open(t, f.dir(), warmlog.Options{})
			wantMessages(t, s, f.messages[:kept])
			storetest.Whole(t, s, "new", 0, 10)
			storetest.Sound(t, s)
		})
}

// Release 0.2 ignores the marker, and appends after it.
func TestTruncationMarkerBesideFormat2IsOutdated(t *testing.T) {
	t.Parallel()
	f := unpack(t, "34fa308-slave")
	f.beginTruncation(t, f.messages[100].PhysicalOffset)
	wantMessages(t, open(t, f.dir(), warmlog.Options{Role: getmessage.Slave}), f.messages)
}

// The consumers of a follower do not see records that its leader had not confirmed.
func TestHighWatermarkOfFormat1Holds(t *testing.T) {
	t.Parallel()
	f := unpack(t, "4e9b361-killed")
	state, err := layout.ReadState(f.State())
	storetest.Must(t, err)
	i := slices.IndexFunc(f.messages, func(m stored) bool { return m.PhysicalOffset > state.Dispatched })
	watermark := f.messages[i].PhysicalOffset
	f.writeOffset(t, "shown", "warmsee\x01", watermark)
	for range 2 { // the second time the store has format 2
		s := open(t, f.dir(), warmlog.Options{Role: getmessage.Slave})
		if ends := parts.Of(s).Ends(); ends.Visible != watermark || ends.Written <= watermark {
			t.Errorf("%+v, want the high watermark %d", ends, watermark)
		}
		storetest.Must(t, s.Close())
	}
}
