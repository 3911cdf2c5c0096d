package record

import (
	"context"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/readahead"
	"github.com/warmlog/warmlog/internal/store/rewinds"
	"github.com/warmlog/warmlog/message"
)

// ahead reads the next records of a stream that are not resident.
type ahead struct {
	source  *Source
	request readahead.Request
	buffer  *readahead.Buffer // can be nil
	cursor  readahead.Cursor
	seen    *rewinds.Rewind // the last one before buffer was read
}

// record returns the record of the first of some encoded entries, which has the queue offset off. It returns false if
// the record is resident, corrupt or unreadable. The caller then reads it alone, and gets the error.
func (a *ahead) record(ctx context.Context, entries []byte, off int64) (message.View, bool) {
	e := consumequeue.Decode(entries)
	if a.cursor.Find(e) == nil || a.seen.Outdated() || e.Offset < a.source.Log.Min() {
		a.release()
		if !a.source.isResident(e.Offset) {
			a.read(ctx, entries, off)
		}
	}
	record := a.cursor.Find(e)
	if record != nil && a.cursor.IsIntact(off) {
		return message.ViewOf(record), true
	}
	return decodeAt(record, e.Offset)
}

// read reads the records of leading entries. It waits for one only, because the caller may want no more.
func (a *ahead) read(ctx context.Context, entries []byte, off int64) {
	const maxRecords, maxBytes = 32, 256 << 10
	spans, _ := readahead.AppendSpans(a.request.Spans[:0], maxRecords, entries, off, nil)
	n := 0
	for size := int64(0); n < len(spans) && size < maxBytes; n++ {
		size += spans[n].Size()
	}
	if n == 0 {
		return
	}
	a.request.Spans, a.request.Need = spans[:n], 1
	a.seen = a.source.LastRewind()
	if buffer, n, err := a.source.ReadAhead.Read(ctx, &a.request); err == nil {
		a.buffer = buffer
		a.cursor = buffer.Cursor(spans[:n])
	}
}

func (a *ahead) release() {
	if a.buffer != nil {
		a.buffer.Release()
	}
	a.buffer, a.cursor = nil, readahead.Cursor{}
}
