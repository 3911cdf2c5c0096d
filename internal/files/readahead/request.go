package readahead

import (
	"sort"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/pagecache"
)

// Log is the commit log that a [Cache] reads. The methods are those of getmessage.Log.
type Log interface {
	Map(off int64) (base int64, data []byte, mapping pagecache.Mapping, err error)
	Fresh() int64
	ReadCold(b []byte, off int64) (int, error)
}

// Queue lists the records that a reader needs next. The method is that of getmessage.Queue.
type Queue interface {
	Slice(off int64) (entries []byte, ref interface{ Release() }, err error)
}

// Filter selects entries of a queue by their tag code.
type Filter interface {
	MatchEntry(tagCode int64) bool
}

// Name identifies a consumer group in a queue. Several readers may use one name.
type Name struct {
	Group, Topic string
	QueueID      int32
}

// Span is the place of a record.
type Span struct {
	Index    int64 // queue offset
	From, To int64 // physical offsets
}

// Size returns the size of the record in bytes.
func (s Span) Size() int64 { return s.To - s.From }

func totalSize(spans []Span) (n int64) {
	for _, s := range spans {
		n += s.Size()
	}
	return n
}

// Request asks for the next records of a reader. Reusing it saves allocations.
type Request struct {
	Name   Name
	Queue  Queue
	End    int64  // queue offset at which the queue ends
	Filter Filter // nil: all entries
	// Spans are the records that the reader can use, at least one. They ascend and do not overlap.
	Spans []Span
	// Need is the number of Spans that are worth a read for this reader alone, at least one. It gets the others if they
	// are loaded, or if it shares a scan that reads them.
	Need int
	// SamePull is set after the first Read of a pull. One pull alone starts no read in the background.
	SamePull bool
	// Alone reads only the first record, and from the log: the cache may hold a block that the disk has read wrongly.
	Alone bool
	// Relayed is set for a reader at another node. It does not wait for its convoy, and the first pulls of its queues
	// can be a round trip apart.
	Relayed bool

	ahead  []Span   // for readAhead
	pinned []pinned // ascending: see Cache.pin
}

// AppendSpans appends the records of encoded entries to spans until there are limit spans. index is the queue offset of
// the first entry. It returns the queue offset after the last entry that it examined. It ends before an entry that is
// invalid or out of order.
func AppendSpans(spans []Span, limit int, entries []byte, index int64, filter Filter) ([]Span, int64) {
	for ; len(entries) >= consumequeue.EntrySize && len(spans) < limit; index++ {
		e := consumequeue.Decode(entries)
		if !e.Real() || e.IsLost() || len(spans) > 0 && e.Offset < spans[len(spans)-1].To {
			break
		}
		if filter == nil || filter.MatchEntry(e.TagCode) {
			spans = append(spans, Span{index, e.Offset, e.End()})
		}
		entries = entries[consumequeue.EntrySize:]
	}
	return spans, index
}

// upcoming returns up to limit records of the queue, starting at an offset, and the offset at which to continue. That
// is index itself if the queue cannot be read. The pull that gets there reports the error. It may omit the records that
// end at or below the physical offset covered.
func (r *Request) upcoming(index, covered int64, limit int) (spans []Span, next int64) {
	entries, ref, err := r.Queue.Slice(index)
	if err != nil {
		return nil, index
	}
	if ref != nil {
		defer ref.Release()
	}
	entries = entries[:min(int64(len(entries)/consumequeue.EntrySize), r.End-index)*consumequeue.EntrySize]
	err = mapfile.Guard(func() {
		n := countBelow(entries, covered)
		r.ahead, next = AppendSpans(r.ahead[:0], limit, entries[n*consumequeue.EntrySize:], index+int64(n), r.Filter)
	})
	if err != nil {
		return nil, index
	}
	return r.ahead, next
}

// countBelow returns the number of leading entries whose records end at or below a physical offset. One read of a scan
// covers hundreds of small records, so it does not examine each one.
func countBelow(entries []byte, end int64) int {
	above := func(i int) bool {
		e := consumequeue.Decode(entries[i*consumequeue.EntrySize:])
		return !e.Real() || e.End() > end
	}
	n := len(entries) / consumequeue.EntrySize
	if n == 0 || above(0) {
		return 0
	}
	return sort.Search(n, above)
}

// list makes the queue load the entries of the next pull, unless they are below the queue offset listed. It returns the
// new value of listed. If that pull waited for them, the reader would seem slow.
func (r *Request) list(listed int64) int64 {
	const entriesAhead = 40
	next := r.Spans[len(r.Spans)-1].Index + entriesAhead
	if next < listed || next >= r.End {
		return listed
	}
	entries, ref, _ := r.Queue.Slice(next) // the pull reports an error
	if ref != nil {
		ref.Release()
	}
	return next + int64(len(entries)/consumequeue.EntrySize)
}

// leadingRun returns the leading spans that one read covers: no gap exceeds maxGap, and all begin below limit.
func leadingRun(spans []Span, maxGap, limit int64) []Span {
	n := 1
	for n < len(spans) && spans[n].From-spans[n-1].To <= maxGap && spans[n].From < limit {
		n++
	}
	return spans[:n]
}
