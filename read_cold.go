package warmlog

import (
	"cmp"
	"context"
	"time"

	"github.com/warmlog/warmlog/commitlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/files/readahead"
	"github.com/warmlog/warmlog/internal/store/rewinds"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/pagecache"
)

const (
	// By default the read-ahead may use a sixteenth of the memory limit, within these bounds.
	readAheadShare      = 16
	minReadAhead        = 2 << 20
	maxDefaultReadAhead = 1 << 30
	// queueShare is the part of the budget for entries of queues that are not resident.
	queueShare = 4
)

// ColdStats describe the reads of messages that were not in the page cache. The counts begin at Open.
type ColdStats struct {
	Budget int64 // bytes: see Options.ReadAheadBytes
	Memory int64 // bytes of the budget that are in use

	Reads          int64 // of the log, with read-ahead
	ReadBytes      int64 // of those reads
	DeliveredBytes int64 // of the records that readers have received from them

	// While the log is being synced, reads of backlogs leave a part of the disk to the syncs. That concerns consumers,
	// followers, rebuilds, searches and snapshots.
	Slowed     bool          // a read has been held back within the last second
	SlowedTime time.Duration // for which reads were held back; concurrent ones count once

	// DirectFallback is the reason why reads go through the page cache instead of past it, which is slower, or nil.
	DirectFallback error
}

// cachedLog passes the store's cache and its repairs to its getmessage.Reader.
type cachedLog struct {
	*commitlog.Log
	store *Store
}

func (l *cachedLog) ReadAhead() *readahead.Cache { return l.store.readAhead }

func (l *cachedLog) AwaitRepair(ctx context.Context, off int64) (again bool, err error) {
	return l.store.awaitRepair(ctx, off)
}

// readAheadBudget returns Options.ReadAheadBytes or its default.
func (s *Store) readAheadBudget() int64 {
	memory := cmp.Or(s.threshold.Memory().Limit, maxDefaultReadAhead)
	if s.options.ReadAheadBytes > 0 {
		return min(s.options.ReadAheadBytes, memory)
	}
	return min(max(memory/readAheadShare, minReadAhead), maxDefaultReadAhead)
}

// applyReadAheadBudget divides the budget between log and queues.
func (s *Store) applyReadAheadBudget() {
	budget := s.readAheadBudget()
	mapfile.CopiesOf(s.cache).SetLimit(max(budget/queueShare, 1))
	s.readAhead.SetBudget(budget - budget/queueShare)
}

func (s *Store) coldStats() ColdStats {
	st, disk := s.readAhead.Stats(), mapfile.DiskOf(s.cache).Stats()
	return ColdStats{
		Budget:         s.readAheadBudget(),
		Memory:         st.Memory + mapfile.CopiesOf(s.cache).Size(),
		Reads:          st.Reads,
		ReadBytes:      st.ReadBytes,
		DeliveredBytes: st.DeliveredBytes,
		Slowed:         disk.IsSlowed,
		SlowedTime:     disk.Slowed,
		DirectFallback: mapfile.DirectFallback(s.cache),
	}
}

// resident reports whether a byte of the log is known to be in the page cache.
func (s *Store) resident(off int64) bool {
	if off >= s.log.Fresh() {
		return true
	}
	base, _, mapping, err := s.log.Map(off)
	if err != nil {
		return false
	}
	defer mapping.Release()
	presence, _ := mapping.Lookup(off-base, 1)
	if presence == pagecache.Unknown {
		presence = mapping.Query(off-base, 1).Presence
	}
	return presence == pagecache.InMemory
}

// readRecord is readRepaired for a record of unknown size. Neighbouring records on disk share their reads.
func (s *Store) readRecord(off int64, buf []byte) (message.View, []byte, error) {
	found := false
	if !s.resident(off) {
		buf, found = s.readAhead.Lookup(off, buf)
	}
	if found {
		if v, ok := decodeAt(buf, off); ok {
			return v, buf, nil
		}
	}
	return s.readRepaired(context.Background(), off, 0, buf)
}

// decodeAt decodes and verifies bytes that should be exactly the record at a physical offset.
func decodeAt(record []byte, off int64) (message.View, bool) {
	v, err := message.Decode(record)
	return v, err == nil && int(v.Size()) == len(record) && v.CheckAt(off) == nil
}

// coldMessages reads the records of one queue ahead, for [Store.Messages].
type coldMessages struct {
	request readahead.Request
	buffer  *readahead.Buffer // can be nil
	cursor  readahead.Cursor
	seen    *rewinds.Rewind // the last one before buffer was read
}

// record returns the record of the first of some encoded entries, which has the queue offset off. It returns false if
// the record is resident, corrupt or unreadable. The caller then reads it alone, and gets the error.
func (c *coldMessages) record(ctx context.Context, s *Store, entries []byte, off int64) (message.View, bool) {
	e := consumequeue.Decode(entries)
	if c.cursor.Find(e) == nil || c.seen.Outdated() || e.Offset < s.log.Min() {
		c.release()
		if !s.resident(e.Offset) {
			c.read(ctx, s, entries, off)
		}
	}
	record := c.cursor.Find(e)
	if record != nil && c.cursor.IsIntact(off) {
		return message.ViewOf(record), true
	}
	return decodeAt(record, e.Offset)
}

// read reads the records of leading entries. It waits for one only, because the caller may want no more.
func (c *coldMessages) read(ctx context.Context, s *Store, entries []byte, off int64) {
	const maxRecords, maxBytes = 32, 256 << 10
	spans, _ := readahead.AppendSpans(c.request.Spans[:0], maxRecords, entries, off, nil)
	n := 0
	for size := int64(0); n < len(spans) && size < maxBytes; n++ {
		size += spans[n].Size()
	}
	if n == 0 {
		return
	}
	c.request.Spans, c.request.Need = spans[:n], 1
	c.seen = s.dispatch.LastRewind()
	if buffer, n, err := s.readAhead.Read(ctx, &c.request); err == nil {
		c.buffer = buffer
		c.cursor = buffer.Cursor(spans[:n])
	}
}

func (c *coldMessages) release() {
	if c.buffer != nil {
		c.buffer.Release()
	}
	c.buffer, c.cursor = nil, readahead.Cursor{}
}
