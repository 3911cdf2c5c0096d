package consumequeue_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// beforeTagCode is the size of the part of an entry that precedes its tag code.
const beforeTagCode = 12

func firstFile(dir string) string {
	return filepath.Join(consumequeue.Dir(dir, "T", 0), layout.FileName(0))
}

func mustBeginAt(t *testing.T, q *consumequeue.Queue, want int64) {
	t.Helper()
	if low, _, err := q.Bounds(t.Context()); err != nil || low != want {
		t.Fatalf("the queue begins at %d, %v; want %d", low, err, want)
	}
}

// The entry of a message whose file was lost differs from a filler only in its tag code. If the file is cut there, the
// queue must still begin with that message: after retention, and when it is opened without a checkpoint.
func TestCutEntryDoesNotHideTheFirstMessage(t *testing.T) {
	log, dir := &commitLog{}, t.TempDir()
	q, _ := newQueue(dir, log, 8)
	defer q.Close()
	put(t, q, log, 1, 1000)
	flush(t, q, log)
	storetest.Must(t, os.Remove(firstFile(dir)))
	put(t, q, log, 1, 0)
	flush(t, q, log)
	storetest.Must(t, os.Truncate(firstFile(dir), beforeTagCode))
	second := log.records[1].entry.Offset
	_, err := q.Truncate(second)
	storetest.Must(t, err)
	log.truncate(second)
	flush(t, q, log) // gives the file its size

	log.expire(1000)
	mustBeginAt(t, q, 0)
	put(t, q, log, 1, 0)
	flush(t, q, log)
	reopened, o := newQueue(dir, log, 8)
	defer reopened.Close()
	o.Recovered = log.end
	mustBeginAt(t, reopened, 0)
}

// A queue that knows its first message takes a filler there for corruption, also at the first deletion of a segment.
func TestFillerDoesNotMoveAKnownBeginning(t *testing.T) {
	log, dir := &commitLog{}, t.TempDir()
	q, _ := newQueue(dir, log, 8)
	defer q.Close()
	put(t, q, log, 2, 1000)
	flush(t, q, log)
	storetest.WriteAt(t, firstFile(dir), 0, consumequeue.Filler.AppendTo(nil))
	log.expire(1000)
	mustBeginAt(t, q, 0)
}

// An entry that was cut before its tag code would still refer to its record, and filters would skip the message.
func TestMendRestoresTheTagOfACutEntry(t *testing.T) {
	log, dir := &commitLog{}, t.TempDir()
	q, _ := newQueue(dir, log, 8)
	defer q.Close()
	put(t, q, log, 4, 0)
	flush(t, q, log)
	storetest.Must(t, os.Truncate(firstFile(dir), 2*consumequeue.EntrySize+beforeTagCode))
	_, err := q.Mend(t.Context(), time.Time{}, 1<<30)
	storetest.Must(t, err)
	for _, r := range log.records {
		if e := q.FileEntry(r.off); e != r.entry {
			t.Errorf("offset %d: %v, want %v", r.off, e, r.entry)
		}
	}
}

// Noise after the end of a queue can look like an entry in order. It is no message if the log was not that long.
func TestNoiseAfterTheEndIsNoMessage(t *testing.T) {
	log, dir := &commitLog{}, t.TempDir()
	q, _ := newQueue(dir, log, 8)
	defer q.Close()
	put(t, q, log, 2, 0)
	flush(t, q, log)
	noise := consumequeue.Entry{Offset: 1 << 50, Size: 100}.AppendTo(nil)
	storetest.WriteAt(t, firstFile(dir), 2*consumequeue.EntrySize, consumequeue.Entry{Offset: -1}.AppendTo(noise))
	reopened, o := newQueue(dir, log, 8)
	defer reopened.Close()
	o.Recovered = log.end
	if _, end, err := reopened.Bounds(t.Context()); err != nil || end != 2 {
		t.Errorf("the queue ends at %d, %v; want 2", end, err)
	}
}

// Noise on both sides of the only message in the log must not set the numbering back.
func TestNoiseDoesNotHideTheLastMessage(t *testing.T) {
	log, dir := &commitLog{}, t.TempDir()
	q, _ := newQueue(dir, log, 8)
	defer q.Close()
	put(t, q, log, 4, 0)
	flush(t, q, log)
	log.expire(log.records[3].entry.Offset)
	for _, off := range []int64{1, 2, 4, 5, 6, 7} {
		noise := consumequeue.Entry{Offset: 1<<50 - off, Size: 100}
		storetest.WriteAt(t, firstFile(dir), off*consumequeue.EntrySize, noise.AppendTo(nil))
	}
	reopened, o := newQueue(dir, log, 8)
	defer reopened.Close()
	o.Recovered = log.end
	if _, end, err := reopened.Bounds(t.Context()); err != nil || end != 4 {
		t.Errorf("the queue ends at %d, %v; want 4", end, err)
	}
}
