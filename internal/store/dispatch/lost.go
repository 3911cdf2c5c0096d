package dispatch

import (
	"slices"
	"sort"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/message"
)

// maxSkippedRecords bounds the corrupt records whose places a replay keeps.
const maxSkippedRecords = 1 << 16

// maxSkippedParts bounds the lists of a replay that grow with each corrupt part of the log.
const maxSkippedParts = 1 << 14

// AppendSkipped appends a corrupt part to those before it. If they are too many, it joins the older half into one part,
// which then has valid records, too.
func AppendSkipped(parts []Range, next Range) []Range {
	if half := maxSkippedParts / 2; len(parts) >= maxSkippedParts {
		parts = slices.Replace(parts, 0, half, Range{From: parts[0].From, To: parts[half-1].To})
	}
	return append(parts, next)
}

// skippedParts are the corrupt parts that a replay of the whole log has passed. A queue would begin at its first valid
// record, and its readers would never learn of corrupt ones before that.
type skippedParts struct {
	d       *Dispatcher
	next    int64   // physical offset after the last record
	ranges  []Range // in ascending order
	bytes   int64   // of all ranges
	records map[queueOffset]consumequeue.Entry
}

type queueOffset struct {
	queue consumequeue.Named
	off   int64
}

// contains reports whether the record of an entry begins in a corrupt part.
func (s *skippedParts) contains(e consumequeue.Entry) bool {
	i := sort.Search(len(s.ranges), func(i int) bool { return s.ranges[i].To > e.Offset })
	return e.Real() && i < len(s.ranges) && s.ranges[i].From <= e.Offset
}

// track notes the corrupt part before a record of a replay, if there is one.
func (s *skippedParts) track(v *message.View) {
	d := s.d
	part := Range{From: max(s.next, d.log.Min()), To: v.PhysicalOffset()}
	s.next = part.To + int64(v.Size())
	if part.From >= part.To || d.isBlank(part) {
		return
	}
	s.ranges = AppendSkipped(s.ranges, part)
	s.bytes += part.To - part.From
	if s.records == nil {
		s.records = map[queueOffset]consumequeue.Entry{}
	}
	for pos := part.From; pos < part.To && len(s.records) < maxSkippedRecords; {
		corrupt, _, err := d.log.ReadRecord(pos, 0, nil)
		if err != nil {
			pos = d.nextSegment(pos)
			continue
		}
		for _, p := range d.appendPlaces(nil, &corrupt, pos) {
			queue := consumequeue.Named{Topic: string(p.Topic), ID: p.QueueID}
			s.records[queueOffset{queue, p.Offset}] = d.entryOf(&corrupt, pos)
		}
		pos += int64(corrupt.Size())
	}
}

func (d *Dispatcher) nextSegment(pos int64) int64 {
	size := d.log.SegmentSize()
	return pos - pos%size + size
}

// isBlank reports whether a part of the log is the blank at the end of a segment.
func (d *Dispatcher) isBlank(part Range) bool {
	var head [framing.BlankSize]byte
	if _, err := d.log.ReadCold(head[:], part.From); err != nil {
		return false
	}
	size, magic := framing.Size(head[:])
	return magic == framing.MagicBlank && int64(size) == part.To-part.From
}

// beginQueues begins the queues of which a record is the first valid one, if corrupt ones may precede it.
func (s *skippedParts) beginQueues(v *message.View) {
	if len(s.ranges) == 0 {
		return
	}
	d := s.d
	d.places = d.appendPlaces(d.places[:0], v, v.PhysicalOffset())
	for _, p := range d.places {
		q := d.findQueue(p.Topic, p.QueueID)
		if q == nil {
			q = d.EnsureQueue(string(p.Topic), p.QueueID)
		}
		if _, known := q.Known(); !known && p.Offset > 0 {
			s.beginQueue(q, p.Offset)
		}
	}
}

// beginQueue begins a queue at its first valid record, or at the corrupt ones before it, which are marked as lost.
func (s *skippedParts) beginQueue(q *consumequeue.Queue, first int64) {
	var lost []consumequeue.Entry
	for off := first - 1; off >= 0 && int64(len(lost)) < s.bytes/framing.MinSize; off-- {
		e, ok := s.find(q, off, int64(len(lost)))
		if !ok {
			break
		}
		lost = append(lost, e.Lost())
	}
	q.Begin(first - int64(len(lost)))
	var entries []byte
	for _, e := range slices.Backward(lost) {
		entries = e.AppendTo(entries)
	}
	if len(entries) > 0 {
		q.Append(entries)
	}
}

// find returns the entry of a message in a corrupt part. later is the number of those that follow it.
func (s *skippedParts) find(q *consumequeue.Queue, off, later int64) (consumequeue.Entry, bool) {
	d := s.d
	if e := q.FileEntry(off); s.contains(e) {
		return e, !d.tombstones.IsDeleted([]byte(q.Topic()), q.ID(), e.Offset)
	}
	if e, ok := s.records[queueOffset{consumequeue.Named{Topic: q.Topic(), ID: q.ID()}, off}]; ok {
		return e, true
	}
	// A log from which nothing has expired had all messages of the queue. Their places are unknown.
	fits := off+later < s.bytes/framing.MinSize
	return consumequeue.Entry{Offset: s.ranges[0].From, Size: framing.MinSize}, fits && d.log.Min() == 0
}

// followsLastRecord reports whether a valid record after corruption continues a log that has no queue files to confirm
// it. A leftover of a truncation is older than the records before it.
func (d *Dispatcher) followsLastRecord(v *message.View) bool {
	return !d.anyQueueFile && v.StoreTimestamp() >= d.lastTime.Load()
}

// findHeadsEnd returns the end of the corrupt records at the beginning of a range, in a log that has no queue files to
// claim them. A record counts if its magic number or its physical offset is intact.
func (d *Dispatcher) findHeadsEnd(within Range) int64 {
	pos := within.From
	for !d.anyQueueFile && pos+framing.MinSize <= within.To {
		var head [framing.HeaderSize]byte
		if _, err := d.log.ReadCold(head[:], pos); err != nil {
			break
		}
		size, magic := framing.Size(head[:])
		if magic != framing.MagicV1 && magic != framing.MagicV2 && !framing.PlausibleHead(head[:], pos) {
			break
		}
		room := min(within.To, d.nextSegment(pos)-framing.BlankSize) - pos
		if room < framing.MinSize {
			break
		}
		if size < framing.MinSize || int64(size) > room {
			return pos + framing.MinSize // the rest goes to quarantine
		}
		pos += int64(size)
	}
	return pos
}
