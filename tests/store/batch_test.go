package store_test

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

const (
	batchSegment = 4096
	// beforeBatch single messages precede a batch of inBatch, of which two are in the first segment.
	beforeBatch = 2
	inBatch     = 4
)

func batchOptions(role getmessage.Role) warmlog.Options {
	return warmlog.Options{SegmentSize: batchSegment, Role: role}
}

func batchWithKeys(from, n int64) (all []*message.Message) {
	for off := from; off < from+n; off++ {
		m := storetest.Message("orders", 0, off, 700)
		m.Keys = fmt.Sprint("key", off)
		all = append(all, m)
	}
	return all
}

// batchLog is a running master whose log ends with a batch that spans two segments.
type batchLog struct {
	*warmlog.Store
	// cuts are the physical offsets at which the batch, its records and the blank between them begin.
	cuts []int64
	end  int64
	// before is a copy of the store from just before the batch.
	before string
}

func newBatchLog(t *testing.T) *batchLog {
	t.Helper()
	l := &batchLog{Store: storetest.Create(t, t.TempDir(), batchOptions(getmessage.Master))}
	withKeys(t, l.Store, 0, beforeBatch)
	must(t, l.Checkpoint(t.Context()))
	l.before = storetest.CopyRunning(t, l.Dir())
	written := warmlog.PutOptions{Durability: warmlog.Written}
	placed, err := l.Put(t.Context(), written, batchWithKeys(beforeBatch, inBatch)...)
	must(t, err)
	for _, at := range placed {
		if at.PhysicalOffset == batchSegment {
			l.cuts = append(l.cuts, l.end)
		}
		l.cuts = append(l.cuts, at.PhysicalOffset)
		l.end = at.PhysicalOffset + int64(at.Size)
	}
	if len(l.cuts) != inBatch+1 || l.cuts[3] != batchSegment {
		t.Fatalf("the batch does not span two segments: %v", l.cuts)
	}
	return l
}

func (l *batchLog) bytes(t *testing.T, from, to int64) []byte {
	t.Helper()
	b := make([]byte, to-from)
	for at := from; at < to; {
		n, err := parts.Of(l).ReadRaw(at, b[at-from:])
		must(t, err)
		at += int64(n)
	}
	return b
}

// writeLog overwrites a part of the log in a directory, and creates the segments for it.
func writeLog(t *testing.T, dir string, off int64, b []byte) {
	t.Helper()
	for len(b) > 0 {
		at := off % batchSegment
		path := filepath.Join(layout.Store(dir).CommitLog(), layout.FileName(off-at))
		if st, err := os.Stat(path); err != nil || st.Size() == 0 {
			must(t, os.WriteFile(path, make([]byte, batchSegment), 0o644))
		}
		n := min(int64(len(b)), batchSegment-at)
		storetest.WriteAt(t, path, at, b[:n])
		off += n
		b = b[n:]
	}
}

// crashed returns a store that was killed when it had written the batch up to a physical offset.
func (l *batchLog) crashed(t *testing.T, written int64) string {
	t.Helper()
	dir := storetest.CopyRunning(t, l.before)
	writeLog(t, dir, l.cuts[0], l.bytes(t, l.cuts[0], written))
	return dir
}

// slave returns a slave that has received the log up to a physical offset.
func (l *batchLog) slave(t *testing.T, o warmlog.Options, received int64) *warmlog.Store {
	t.Helper()
	s := storetest.Create(t, t.TempDir(), o)
	must(t, parts.Of(s).AppendRaw(t.Context(), 0, l.bytes(t, 0, received)))
	return s
}

// continuesWithoutBatch checks that a master has nothing of the batch, also after further appends and a kill.
func continuesWithoutBatch(t *testing.T, s *warmlog.Store) {
	t.Helper()
	sees(t, s, beforeBatch)
	withKeys(t, s, beforeBatch, 1)
	sees(t, s, beforeBatch+1)
	must(t, s.Checkpoint(t.Context()))
	s, _ = again(t, s, s.Dir(), batchOptions(getmessage.Master), true)
	sees(t, s, beforeBatch+1)
	if notes := s.Notes(); len(notes) > 0 || len(s.Corruptions()) > 0 {
		t.Errorf("the next Open found %q and %v", notes, s.Corruptions())
	}
}

func TestReaderSeesNoPartOfBatchAtAnyByte(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	l := newBatchLog(t)
	dir := l.crashed(t, l.cuts[0])
	writeLog(t, dir, batchSegment, []byte{0})
	reader := storetest.Open(t, dir, warmlog.Options{})
	for i, b := range l.bytes(t, l.cuts[0], l.end) {
		if e := parts.Of(reader).Ends(); e.Visible != l.cuts[0] || e.Failed != nil {
			t.Fatalf("after %d bytes of the batch at %d: %+v", i, l.cuts[0], e)
		}
		writeLog(t, dir, l.cuts[0]+int64(i), []byte{b})
	}
	storetest.Whole(t, reader, "orders", 0, beforeBatch+inBatch)
}

func TestOpenRemovesTornBatch(t *testing.T) {
	t.Parallel()
	l := newBatchLog(t)
	for _, written := range append(l.cuts[1:], l.cuts[1]+50, l.end-1) {
		t.Run(fmt.Sprint("killed at ", written), func(t *testing.T) {
			dir := l.crashed(t, written)
			storetest.Whole(t, storetest.Open(t, dir, warmlog.Options{}), "orders", 0, beforeBatch)
			continuesWithoutBatch(t, storetest.Create(t, dir, batchOptions(getmessage.Master)))
		})
	}
	for _, lost := range l.cuts {
		t.Run(fmt.Sprint("a power cut loses the sector at ", lost), func(t *testing.T) {
			dir := l.crashed(t, l.end)
			writeLog(t, dir, lost, make([]byte, 512-lost%512))
			continuesWithoutBatch(t, storetest.Create(t, dir, batchOptions(getmessage.Master)))
		})
	}
	t.Run("complete", func(t *testing.T) {
		sees(t, storetest.Create(t, l.crashed(t, l.end), batchOptions(getmessage.Master)), beforeBatch+inBatch)
	})
}

// Without a state file, Open reads the last segment only, and the queue files may have entries of the torn batch.
func TestOpenWithoutStateRemovesTornBatch(t *testing.T) {
	t.Parallel()
	l := newBatchLog(t)
	must(t, l.Close())
	must(t, os.Remove(layout.Store(l.Dir()).State()))
	must(t, os.Remove(layout.Store(l.Dir()).Checkpoint()))
	writeLog(t, l.Dir(), l.cuts[4], make([]byte, l.end-l.cuts[4]))
	o := batchOptions(getmessage.Master)
	o.CheckBytes = 1
	continuesWithoutBatch(t, storetest.Create(t, l.Dir(), o))
}

func TestCorruptRecordCostsNoOtherRecordOfItsBatch(t *testing.T) {
	t.Parallel()
	l := newBatchLog(t)
	must(t, l.Close())
	for i, corrupt := range []int64{l.cuts[0], l.cuts[3], l.cuts[4], l.cuts[4]} {
		dir := storetest.CopyRunning(t, l.Dir())
		// Without the queues or the state, Open reads the batch again.
		must(t, os.RemoveAll([]string{layout.Store(dir).ConsumeQueue(), layout.Store(dir).State()}[i%2]))
		writeLog(t, dir, corrupt+200, []byte("corrupt"))
		for _, s := range []*warmlog.Store{
			storetest.Open(t, dir, warmlog.Options{}), storetest.Create(t, dir, batchOptions(getmessage.Master)),
		} {
			if intact, _ := storetest.Messages(t, s, "orders", 0); len(intact) != beforeBatch+inBatch-1 {
				t.Errorf("the record at %d is corrupt: read %v", corrupt, intact)
			}
		}
	}
}

func TestSlaveHidesPartOfBatch(t *testing.T) {
	t.Parallel()
	l := newBatchLog(t)
	for i, received := range l.cuts[1:] {
		o := batchOptions(getmessage.Slave)
		o.Durability = []warmlog.Durability{warmlog.Written, warmlog.Flushed}[i%2]
		s := l.slave(t, o, received)
		sees(t, s, beforeBatch)
		must(t, s.Checkpoint(t.Context()))
		storetest.Whole(t, storetest.Open(t, s.Dir(), warmlog.Options{}), "orders", 0, beforeBatch)
		snapshot := filepath.Join(t.TempDir(), "snapshot")
		must(t, s.Snapshot(t.Context(), snapshot))
		sees(t, storetest.Open(t, snapshot, warmlog.Options{}), beforeBatch)

		s, _ = again(t, s, s.Dir(), o, i < 2)
		sees(t, s, beforeBatch)
		must(t, parts.Of(s).AppendRaw(t.Context(), received, l.bytes(t, received, l.end)))
		sees(t, s, beforeBatch+inBatch)
	}
}

func TestHighWatermarkStopsBeforeBatch(t *testing.T) {
	t.Parallel()
	l := newBatchLog(t)
	o := batchOptions(getmessage.Slave)
	s := l.slave(t, o, l.cuts[0])
	must(t, parts.Of(s).SetVisibleLimit(0))
	must(t, parts.Of(s).AppendRaw(t.Context(), l.cuts[0], l.bytes(t, l.cuts[0], l.end)))
	reader := storetest.Open(t, s.Dir(), warmlog.Options{})
	for _, limit := range append(l.cuts, l.end-1) {
		must(t, parts.Of(s).SetVisibleLimit(limit))
		sees(t, s, beforeBatch)
		storetest.Whole(t, reader, "orders", 0, beforeBatch)
	}
	sees(t, storetest.Create(t, storetest.CopyRunning(t, s.Dir()), o), beforeBatch)
	must(t, parts.Of(s).SetVisibleLimit(l.end))
	sees(t, s, beforeBatch+inBatch)
	storetest.Whole(t, reader, "orders", 0, beforeBatch+inBatch)
}

func TestPromotionRemovesPartOfBatch(t *testing.T) {
	t.Parallel()
	l := newBatchLog(t)
	for _, received := range l.cuts[1:] {
		t.Run(fmt.Sprint("received up to ", received), func(t *testing.T) {
			s := l.slave(t, batchOptions(getmessage.Slave), received)
			must(t, parts.Of(s).Flush(t.Context(), math.MaxInt64))
			must(t, s.Checkpoint(t.Context())) // its durable offset lies within the batch
			reopened := storetest.Create(t, storetest.CopyRunning(t, s.Dir()), batchOptions(getmessage.Master))
			reopened, _ = again(t, reopened, reopened.Dir(), batchOptions(getmessage.Master), true)
			if len(reopened.Corruptions()) > 0 {
				t.Errorf("the second Open as a master found %v", reopened.Corruptions())
			}
			continuesWithoutBatch(t, reopened)
			must(t, s.SetRole(t.Context(), getmessage.Master))
			continuesWithoutBatch(t, s)
		})
	}
}

// A node of an earlier release begins its epoch within a batch, and continues the log there.
func TestTruncationWithinBatchHidesItsRest(t *testing.T) {
	t.Parallel()
	l := newBatchLog(t)
	o := batchOptions(getmessage.Slave)
	s := l.slave(t, o, l.end)
	sees(t, s, beforeBatch+inBatch)
	must(t, s.Checkpoint(t.Context()))
	off := l.cuts[4]
	must(t, parts.Of(s).Truncate(t.Context(), off))
	sees(t, s, beforeBatch)
	s, _ = again(t, s, s.Dir(), o, true)
	sees(t, s, beforeBatch)

	next := batchWithKeys(beforeBatch+inBatch-1, 1)[0]
	rec := message.AppendRecord(nil, next, next.BornHost, false)
	message.Stamp(rec, beforeBatch+inBatch-1, off, parts.Of(s).Ends().Time, false)
	must(t, parts.Of(s).AppendRaw(t.Context(), off, rec))
	sees(t, s, beforeBatch+inBatch)
}

// The batches have more messages than dispatch publishes at once otherwise, and many span two segments.
func TestReadersSeeWholeBatchesInAllQueues(t *testing.T) {
	t.Parallel()
	const perQueue, batches = 2500, 12
	s := storetest.Create(t, t.TempDir(), warmlog.Options{SegmentSize: 1 << 20, QueueFileSize: 20 << 16, NoIndex: true})
	var batch []*message.Message
	for i := range 2 * perQueue {
		batch = append(batch, &message.Message{Topic: "orders", QueueID: int32(i / perQueue)})
	}
	end := func(s *warmlog.Store, id int32) int64 {
		_, end, err := s.QueueBounds(t.Context(), "orders", id)
		if err != nil && !errors.Is(err, warmlog.ErrUnknownQueue) {
			t.Error(err)
		}
		return end
	}
	other := storetest.Open(t, s.Dir(), warmlog.Options{SegmentSize: 1 << 20})
	var readers sync.WaitGroup
	defer readers.Wait()
	written := make(chan struct{})
	defer close(written)
	for _, reader := range []*warmlog.Store{s, other, other} {
		readers.Go(func() {
			for !t.Failed() {
				first, second := end(reader, 0), end(reader, 1)
				if first%perQueue != 0 || second%perQueue != 0 || second < first {
					t.Errorf("the queues end at %d and %d", first, second)
				}
				select {
				case <-written:
					return
				default:
				}
			}
		})
	}
	for range batches {
		placed, err := s.Put(t.Context(), warmlog.PutOptions{Durability: warmlog.Written}, batch...)
		must(t, err)
		if got := end(s, 1); got != placed[len(placed)-1].QueueOffset+1 {
			t.Fatalf("the queue ends at %d after the append of %+v", got, placed[len(placed)-1])
		}
	}
}

func TestSubmitIsOneBatch(t *testing.T) {
	t.Parallel()
	s := storetest.Create(t, t.TempDir(), warmlog.Options{})
	_, _, err := parts.Of(s).Submit(t.Context(), work.Class{}, s.Replica().Term(), batchWithKeys(0, 3)...)
	must(t, err)
	var marks []bool
	for v, err := range s.Records(t.Context(), 0) {
		must(t, err)
		marks = append(marks, v.BatchContinues())
	}
	if got := fmt.Sprint(marks); got != "[true true false]" {
		t.Errorf("marks %s", got)
	}
}

func TestBatchWithoutRoomForItsMarkIsRefused(t *testing.T) {
	t.Parallel()
	s := storetest.Create(t, t.TempDir(), warmlog.Options{})
	batch := batchWithKeys(0, 3)
	batch[1].PreparedTransactionOffset = math.MaxInt64
	if _, err := s.Put(t.Context(), warmlog.PutOptions{}, batch...); !errors.Is(err, warmlog.ErrInvalid) {
		t.Fatalf("error %v", err)
	}
	withKeys(t, s, 0, 1)
	sees(t, s, 1)
}
