package trim

import (
	"context"
	"errors"
	"io/fs"

	"github.com/cespare/xxhash/v2"

	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/message"
)

// A user who trims after each batch leaves millions of trim records, and the first reader after Open would wait for all
// of them (TestReopenedStoreReadsOnlyTheNewestTrims). So the file warmlog/floors has the points up to one record. It
// counts only while the log has exactly that record, and may be removed at any time.

// errFile is the corruption of the file.
var errFile = message.NewKind("bad-floors", "the list of trimmed queues cannot be read")

// saved is the value in the file: see [layout.Sealed].
type saved struct {
	Last recordID `json:"last"`
	// Body has all points in the format of a trim record. Names of topics need not be UTF-8.
	Body []byte `json:"body"`
}

// recordID identifies a trim record.
type recordID struct {
	Offset   int64  `json:"offset"` // in its queue
	Physical int64  `json:"physical"`
	Stored   int64  `json:"stored"` // ms since 1970
	Hash     uint64 `json:"hash"`   // of the body
}

func idOf(v *message.View) recordID {
	return recordID{v.QueueOffset(), v.PhysicalOffset(), v.StoreTimestamp(), xxhash.Sum64(v.Body())}
}

func (t *Table) file() layout.Sealed {
	return layout.Sealed{Path: t.options.Paths.Floors(), Name: "floors", Kind: errFile}
}

// restartLocked replaces all points by those of the file, or by none. It returns the offset of the first record to
// apply. low and end are the bounds of the queue of trims.
func (t *Table) restartLocked(ctx context.Context, q *consumequeue.Queue, low, end int64) int64 {
	t.mu.Lock()
	t.points = map[consumequeue.Named]*point{}
	t.mu.Unlock()
	t.last, t.unsaved, t.skipped = recordID{}, 0, skipped{}
	var s saved
	var points []Point
	err := t.file().Read(&s)
	if err == nil {
		points, err = decode(s.Body, s.Last.Physical)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.options.Logger.Warn("reading all trim records instead of a file", "file", t.file().Path, "error", err)
	}
	if err != nil || s.Last.Offset < low || s.Last.Offset >= end {
		return low
	}
	if v, err := t.options.Records.Reader(q).Read(ctx, s.Last.Offset); err != nil || idOf(v) != s.Last {
		return low
	}
	t.raise(points, s.Last.Physical)
	t.last = s.Last
	return s.Last.Offset + 1
}

// minUnsaved is the number of applied points from which on the file is written again.
const minUnsaved = 1024

// Save writes the file, if the records since its last version take longer to read than the file takes to write. One
// goroutine at a time may call it.
func (t *Table) Save(ctx context.Context) error {
	if err := t.CatchUp(ctx); err != nil {
		return err
	}
	s, isDue := t.capture()
	if !isDue {
		return nil
	}
	return t.file().Write(s)
}

// capture returns the value of the file, if a write is due. After a failed write, the next one waits as long.
func (t *Table) capture() (s saved, isDue bool) {
	t.readMu.Lock()
	defer t.readMu.Unlock()
	t.mu.RLock()
	defer t.mu.RUnlock()
	// A record that was skipped may be repaired. The next Open has to read it again.
	if t.unsaved < max(minUnsaved, len(t.points)/8) || t.skipped.end > t.log.Min() {
		return s, false
	}
	t.unsaved = 0
	s = saved{Last: t.last, Body: []byte{version}}
	for name, p := range t.points {
		s.Body = Point{name.Topic, name.ID, p.physical}.appendTo(s.Body)
	}
	return s, true
}
