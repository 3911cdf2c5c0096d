package trim

import (
	"context"
	"errors"
	"io/fs"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/kinds"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/statelog"
	"github.com/warmlog/warmlog/message"
)

// A user who trims after each batch leaves millions of trim records, and the first reader after Open would wait for all
// of them (TestReopenedStoreReadsOnlyTheNewestTrims). So the file warmlog/floors has the points up to one record. It
// counts only while the log has exactly that record, and may be removed at any time.

// errFile is the corruption of the file.
var errFile = kinds.New("bad-floors", "the list of trimmed queues cannot be read")

// saved is the value in the file: see [layout.Sealed].
type saved struct {
	Last statelog.RecordID `json:"last"`
	// Body has all points in the format of a trim record. Names of topics need not be UTF-8.
	Body []byte `json:"body"`
	// Partial has the partial points in the same way.
	Partial []byte `json:"partial,omitempty"`
	// ByUser has Table.byUser in the same way. A file can lack it.
	ByUser []byte `json:"byUser,omitempty"`
}

func (t *Table) file() layout.Sealed {
	return layout.Sealed{Path: t.options.Paths.Floors(), Name: "floors", Kind: errFile}
}

// state is a table as a [statelog.State].
type state struct{ *Table }

// Restore replaces all points by those of the file, or by none.
func (t state) Restore(ctx context.Context) (from int64) {
	t.mu.Lock()
	t.points, t.byUser = map[consumequeue.Named]*point{}, map[consumequeue.Named]int64{}
	t.mu.Unlock()
	t.unsaved = 0
	if t.options.Dispatcher.TrimQueue() == nil {
		return 0
	}
	var s saved
	var points, byUser []Point
	err := t.file().Read(&s)
	if err == nil {
		points, err = decode(s.Body, s.Last.Physical)
	}
	if err == nil && len(s.Partial) > 1 {
		var partial []Point
		partial, err = decode(s.Partial, s.Last.Physical)
		points = append(points, partial...)
	}
	cause := ByUser // of the points in a file that does not tell
	if err == nil && len(s.ByUser) > 0 {
		cause = ByLimit
		byUser, err = decode(s.ByUser, s.Last.Physical)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.options.Logger.Warn("reading all trim records instead of a file", "file", t.file().Path, "error", err)
	}
	if err != nil || !t.reader.Has(ctx, s.Last) {
		return 0
	}
	t.raise(points, s.Last.Physical, cause)
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range byUser {
		t.byUser[p.Queue()] = p.Physical
	}
	return s.Last.Physical + 1
}

// Apply raises the points in a trim record.
func (t state) Apply(v *message.View) error {
	points, err := decode(v.Body(), v.PhysicalOffset())
	t.raise(points, v.PhysicalOffset(), Cause(v.ReconsumeTimes()))
	t.unsaved += len(points)
	return err
}

// minUnsaved is the number of applied points from which on the file is written again.
const minUnsaved = 1024

// Snapshot writes the file if the records since its last version take longer to read than the file takes to write. No
// point depends on it, because a point expires with its record. After a failed write, the next one waits as long.
func (t state) Snapshot(at statelog.Mark) func(context.Context) error {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if t.unsaved < max(minUnsaved, len(t.points)/8) {
		return nil
	}
	s := saved{Last: at.Last, Body: []byte{version}, Partial: []byte{partialVersion}, ByUser: []byte{version}}
	for name, p := range t.points {
		if p.record > at.Last.Physical { // the table is beyond a skipped record
			return nil
		}
		s.Body = Point{name.Topic, name.ID, p.physical, 0}.appendTo(s.Body)
		if p.partial.offset > 0 {
			s.Partial = Point{name.Topic, name.ID, p.partial.physical, p.partial.offset}.appendTo(s.Partial)
		}
	}
	for name, record := range t.byUser {
		s.ByUser = Point{name.Topic, name.ID, min(record, at.Last.Physical), 0}.appendTo(s.ByUser)
	}
	t.unsaved = 0
	return func(ctx context.Context) error {
		if err := t.options.WhileOpen(func() error { return t.file().Write(s) }); err != nil && ctx.Err() == nil {
			t.options.Logger.Warn("cannot save the trim points; the next start reads more trim records", "error", err)
		}
		return nil
	}
}

// Save writes the file if that is due.
func (t *Table) Save(ctx context.Context) error { return t.reader.Save(ctx) }
