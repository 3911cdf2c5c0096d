package getmessage

import (
	"context"
	"encoding/binary"
	"slices"

	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/pagecache"
)

// mode is the way in which the records of a batch are read. The first record decides for all of them.
type mode uint8

const (
	_    mode = iota // not decided yet
	hot              // slices of the mapped log, all of whose pages are resident
	cold             // copies that were read by system call
)

// maxQueries limits the system calls for the residency of a batch's records.
const maxQueries = 8

// load makes the bytes of a record available. It returns full if the residency of the record differs from
// that of the batch: the record is then left for the next pull.
func (s *scan) load(ctx context.Context, e consumequeue.Entry, off int64) (full bool, err error) {
	if err := s.mapSegment(e); err != nil {
		return false, err
	}
	first := len(s.b.records) == 0
	switch {
	case s.mode == cold && (!first || s.b.cold.Find(e) != nil): // usually the last read included this record
		return s.loadCold(ctx, e, off)
	case s.resident(e):
		s.mode, s.base, s.data = hot, s.segmentBase, s.segmentData
		return false, nil
	case first:
		s.mode = cold
		return s.loadCold(ctx, e, off)
	}
	return true, nil
}

// resident reports whether all pages of a record are resident. If the residency cache has no answer, it
// queries the kernel once for all records that fit into the batch. If the kernel has no answer, the distance
// from the end of the log decides.
func (s *scan) resident(e consumequeue.Entry) bool {
	if s.knownResident(e.Offset, e.End()) {
		return true
	}
	at := e.Offset - s.segmentBase
	if p, _ := s.mapping.Lookup(at, int64(e.Size)); p == pagecache.OnDisk || s.queries >= maxQueries {
		return false
	}
	s.mode = hot // extent uses the limits of this mode
	to := s.extent(e)
	a := s.mapping.Query(at, to-e.Offset)
	s.queries += a.Calls
	if a.Presence == pagecache.InMemory {
		s.residentFrom, s.residentTo = e.Offset, to
	}
	return a.Presence == pagecache.InMemory || a.Presence == pagecache.Unknown && s.logMax-e.Offset <= s.threshold
}

// maxGap is the largest gap between two records whose residency one query covers.
const maxGap = 4 << 10

// extent returns the end of a range that begins with a record. The range includes the records that follow
// closely and fit into the batch.
func (s *scan) extent(e consumequeue.Entry) int64 {
	to := e.End()
	count, bytes := len(s.b.records)+1, s.b.Bytes+int64(e.Size)
	for rest := s.rest; len(rest) >= 2*consumequeue.EntrySize; {
		rest = rest[consumequeue.EntrySize:]
		next := consumequeue.Decode(rest)
		if s.filter != nil && !s.filter.MatchEntry(next.TagCode) {
			continue
		}
		if !next.Real() || next.Offset < to || next.Offset-to > maxGap ||
			next.End() > s.segmentEnd || s.full(count, bytes, next) {
			break
		}
		to, count, bytes = next.End(), count+1, bytes+int64(next.Size)
	}
	return to
}

// knownResident reports whether a range of the mapped segment is known to be resident.
func (s *scan) knownResident(from, to int64) bool {
	switch {
	case from >= to:
		return false
	case from >= s.fresh, from >= s.residentFrom && to <= s.residentTo:
		return true
	case from < s.segmentBase || to > s.segmentEnd:
		return false
	}
	p, _ := s.mapping.Lookup(from-s.segmentBase, to-from)
	return p == pagecache.InMemory
}

// mapSegment maps the segment of an entry's record. The batch holds one reference to each segment.
func (s *scan) mapSegment(e consumequeue.Entry) error {
	if s.mapping != nil && e.Offset >= s.segmentBase && e.Offset < s.segmentEnd && e.End() <= s.segmentEnd {
		return nil
	}
	min, max := s.Log.Bounds()
	switch {
	case e.Offset < min:
		return ErrRemoved
	case e.End() > max:
		return consumequeue.ErrEntry
	}
	base, data, mapping, err := s.Log.Map(e.Offset)
	if err != nil {
		return err
	}
	s.b.refs = append(s.b.refs, mapping)
	s.mapping, s.segmentBase, s.segmentData, s.segmentEnd = mapping, base, data, base+int64(len(data))
	return nil
}

// hotRecords is the fast path. It adds records to the batch as long as they are in one segment, are known to
// be resident, match their entries, and do not exceed the limits. It returns their number. It makes no system
// call, takes no lock, and does not allocate once the batch has grown.
//
// It compares the head of each record with its entry: position, size, queue and queue offset. That is one cache miss for
// each record, and a full check would be three. The first and the last record are checked in full. This finds the queue
// file of another topic, and a truncated segment, whose last page is filled up with zeros. See also Request.CheckAll.
func (s *scan) hotRecords(entries []byte, off int64) int {
	if s.mapping == nil && s.mapSegment(consumequeue.Decode(entries)) != nil {
		return 0
	}
	b := s.b
	n := min(s.maxMessages, s.Limits.MemoryMessages) - len(b.records)
	n = min(n, len(entries)/consumequeue.EntrySize)
	if n <= 0 {
		return 0
	}
	n, from, to := s.residentEntries(entries[:n*consumequeue.EntrySize])
	if n == 0 {
		return 0
	}
	entries, withNext := entries[:n*consumequeue.EntrySize], entries[:min(len(entries), 2*n*consumequeue.EntrySize)]
	s.base, s.data = s.segmentBase, s.segmentData
	data := s.data[:min(int64(len(s.data)), max(to-s.base, 0))]
	low := max(s.skipUntil, s.base, from)
	if s.Policy == Distance {
		low = max(low, s.logMax-s.threshold)
	}
	low -= s.base
	room := min(s.maxBytes, s.Limits.MemoryBytes) - b.Bytes
	if s.continues && canPrefetch {
		prefetchHeads(s.data, withNext, s.base)
		s.sink = loadEnds(data, entries, s.base, low)
	} else {
		s.sink = loadEnds(data, entries, s.base, low) + loadHeads(data, entries, s.base, uint64(low))
	}
	first := len(b.records)
	b.records = slices.Grow(b.records, n)
	n = viewsOf(b.records[first:first+n], entries, data, s.base, uint64(low), room, s.reader.QueueID, off)
	if views := b.records[first : first+n]; n > 0 && (s.checkAll || !s.intact(&views[0]) || n > 1 && !s.intact(&views[n-1])) {
		for n = 0; n < len(views) && s.intact(&views[n]); {
			n++
		}
	}
	b.records = b.records[:first+n]
	for i := first; i < len(b.records); i++ {
		b.Bytes += int64(b.records[i].Size())
	}
	if n > 0 {
		s.mode = hot
		s.use(consumequeue.Decode(entries[(n-1)*consumequeue.EntrySize:]))
	}
	return n
}

// intact reports whether a record is complete and has the topic of the pull.
func (s *scan) intact(v *message.View) bool {
	_, err := message.Decode(v.Raw())
	return err == nil && v.Whole() && string(v.Topic()) == s.reader.Topic
}

// maxSpan is the largest range of records whose residency is looked up as a whole. A larger one consists mostly of
// records of other queues.
const maxSpan = 1 << 20

// residentEntries returns the number of leading entries whose records are in the mapped segment and known to
// be resident, unless they lie outside of the returned range.
func (s *scan) residentEntries(entries []byte) (n int, from, to int64) {
	n = len(entries) / consumequeue.EntrySize
	from, to = consumequeue.Decode(entries).Offset, consumequeue.Decode(entries[(n-1)*consumequeue.EntrySize:]).End()
	if to-from <= maxSpan && s.knownResident(from, to) { // usually
		return n, from, to
	}
	for i := range n {
		e := consumequeue.Decode(entries[i*consumequeue.EntrySize:])
		if !s.knownResident(e.Offset, e.End()) {
			return i, from, s.segmentEnd
		}
	}
	return n, from, s.segmentEnd
}

// loadHeads loads the headers of all records at once. Otherwise viewsOf would wait for one cache miss after
// the other. The result has no meaning.
func loadHeads(data, entries []byte, base int64, low uint64) (sum byte) {
	for len(entries) >= consumequeue.EntrySize {
		at := binary.BigEndian.Uint64(entries) - uint64(base) // very large for a record before the segment
		if at < low || at >= uint64(len(data)) || uint64(len(data))-at < message.MinSize {
			break
		}
		head := (*message.Head)(data[at:])
		sum += head[0] + head[len(head)-1]
		entries = entries[consumequeue.EntrySize:]
	}
	return sum
}

// loadEnds does the same for the bytes of the first and the last record that [scan.intact] reads: the length of the
// body, and the topic near the end.
func loadEnds(data, entries []byte, base, low int64) (sum byte) {
	for _, i := range [...]int{0, len(entries) - consumequeue.EntrySize} {
		e := consumequeue.Decode(entries[i:])
		if at, size := e.Offset-base, int64(e.Size); at >= low && size >= message.MinSize && size <= int64(len(data))-at {
			sum += data[at+message.MinSize-7] + data[at+size-64] + data[at+size-1]
		}
	}
	return sum
}

// viewsOf makes views of the records of entries. The first entry has the queue offset off, and data is a
// segment that begins at base. viewsOf stops before a record that is below low or beyond data, does not match
// its entry, or exceeds room. It returns the number of views.
func viewsOf(views []message.View, entries, data []byte, base int64, low uint64, room int64, queueID int32, off int64) int {
	for i := range views {
		e := (*[12]byte)(entries[i*consumequeue.EntrySize:])
		pos := binary.BigEndian.Uint64(e[:])
		size := uint64(binary.BigEndian.Uint32(e[8:]))
		at := pos - uint64(base) // very large for a record before the segment
		room -= int64(size)
		if at < low || at >= uint64(len(data)) || size > uint64(len(data))-at || size < message.MinSize || room < 0 {
			return i
		}
		rec := data[at : at+size : at+size]
		if !(*message.Head)(rec).Names(e, queueID, off+int64(i)) {
			return i
		}
		views[i] = message.ViewOf(rec)
	}
	return len(views)
}
