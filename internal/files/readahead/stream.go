package readahead

import "time"

const (
	// minGap is the gap up to which two records count as adjacent.
	minGap = 4 << 10
	// maxSkipped is the number of entries that a filter can reject between two pulls of one stream, and that one pull
	// examines ahead.
	maxSkipped = 1 << 15
	// The shape and the pace of a stream are measured over about this many bytes of the log, and this much time.
	shapeMemory = 64 << 20
	paceMemory  = time.Second
)

// stream is a reader that moves through a queue. The lock of the cache guards it.
type stream struct {
	name     Name
	queue    *queueStreams
	filtered bool
	relayed  bool // see Request
	kind     streamKind
	start    int64         // see start.add
	busy     bool          // within Read
	left     time.Duration // when its last Read ended
	ended    bool

	first, next int64 // queue offsets at which the last Read began and ended
	pos         int64 // physical offset below which it needs nothing more
	origin      int64 // its first value of pos
	received    int64 // bytes of records since then
	gap         int64 // bytes between the records of its last two pulls
	stride      int64 // bytes of the log that its last pull could use, with that gap
	// Reads were started for the records below the queue offset planned. plannedTo is the physical offset that they
	// reach.
	planned, plannedTo int64
	listed             int64 // see Request.list
	scans              bool  // its records are read with everything between them

	shape   shape
	offered int64 // queue offset of the last record in shape
	// It has moved by moved bytes of the log while it spent the time outside between its calls of Read.
	moved   int64
	outside time.Duration
	pulls   int

	convoy   *convoy // can be nil
	trailing bool    // see convoy
	// While it waits for its convoy, proceed is the channel to close. exactCost is the cost of not waiting, in bytes of
	// a scan.
	proceed    chan struct{}
	waitsSince time.Duration
	exactCost  int64
}

// streamKind is the evidence that a reader is sequential.
type streamKind uint8

const (
	starting   streamKind = iota // none yet: this is its first pull
	random                       // a first pull, after another one of the same name that was not continued
	sequential                   // a pull has continued the previous one
)

// shape describes how the records of a stream lie in the log: length bytes of the log up to end contain runs of
// adjacent records, with a total size of bytes.
type shape struct{ runs, bytes, length, end int64 }

// add adds the records that lie beyond the known ones.
func (s *shape) add(spans []Span) {
	if s.length > shapeMemory && s.runs != 1 {
		*s = shape{s.runs / 2, s.bytes / 2, s.length / 2, s.end}
	}
	for _, next := range spans {
		switch gap := next.From - s.end; {
		case gap < 0:
			continue
		case gap <= minGap:
			s.bytes += gap
		default:
			s.runs++
		}
		s.bytes += next.Size()
		s.length += next.To - s.end
		s.end = next.To
	}
}

// density returns the cost of exact reads as a share of the cost of a scan, at most 1. A request costs as much as
// requestBytes.
func (s *shape) density(requestBytes int64) float64 {
	return min(float64(s.runs*requestBytes+s.bytes)/float64(s.length+1), 1)
}

// contiguous reports whether the runs make up most of the log.
func (s *shape) contiguous() bool { return 2*s.bytes > s.length }

// continuedBy reports whether a pull that begins at a queue offset belongs to the stream. A sequential reader may
// repeat its last pull, or skip records that were resident.
func (s *stream) continuedBy(index int64) bool {
	low, high := s.next, s.next
	if s.kind == sequential {
		low, high = s.first, max(s.next, s.planned)
	}
	if s.filtered {
		high += maxSkipped
	}
	return !s.busy && low <= index && index <= high
}

// enter begins a Read.
func (s *stream) enter(spans []Span, now time.Duration) {
	if s.outside > paceMemory {
		s.moved /= 2
		s.pulls /= 2
		s.outside /= 2
	}
	s.outside += now - s.left
	s.pulls++
	s.busy = true
	s.first = spans[0].Index
	s.gap = max(spans[0].From-s.pos, 0)
	s.pos = spans[0].From
	s.stride = s.gap + spans[len(spans)-1].To - s.pos
	if s.first > s.offered { // a corrupt entry can have led far ahead
		s.shape.end = min(s.shape.end, spans[0].To)
	}
	s.offered = max(s.offered, spans[len(spans)-1].Index)
	known := s.shape.end
	s.shape.add(spans)
	s.moved += s.shape.end - known
}

// leave ends a Read that has delivered the records up to last.
func (s *stream) leave(last Span, now time.Duration) {
	s.busy = false
	s.left = now
	s.next = last.Index + 1
	s.pos = last.To
}

// earned returns the bytes of memory that are worth taking for the stream, by how far it has come. If the host of a
// virtual machine has to supply a page first, that takes five times as long as to read it. So a short replay reuses a
// few frames.
func (s *stream) earned() int64 { return 4*blockSize + max(s.pos-s.origin, 0)/64 }

// idle returns the time since the last Read.
func (s *stream) idle(now time.Duration) time.Duration {
	if s.busy {
		return 0
	}
	return max(now-s.left, 0)
}

// pace returns the bytes of the log per second by which the stream would move if it never waited for the disk.
func (s *stream) pace(now time.Duration) float64 {
	return float64(s.moved) * float64(time.Second) / float64(s.outside+s.idle(now)+1)
}
