package reserve

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/message"
)

// entrySize is the size of a queue entry in bytes.
const entrySize = 20

// Queues describe the consume queues of a store.
type Queues struct {
	// FileSize is the size of a queue file in bytes.
	FileSize int64
	// Exists reports whether a queue has a directory or a dispatched message.
	Exists func(topic []byte, id int32) bool
	// Journal is the topic of the store's own records. Its queues may use the last inodes.
	Journal string
}

// entries counts the disk space that queue entries will take when a checkpoint writes them. The cost of an entry
// follows from its queue offset alone, and is 0 for all but one in 200, so most appends take no lock here.
type entries struct {
	queues  Queues
	perFile int64        // entries in a file; 0: the log has no queues
	total   atomic.Int64 // of charges; stored with mu held
	inodes  atomic.Int64 // likewise

	mu      sync.Mutex
	charges []charge // by position; guarded by mu
	// begun are the queues whose first files were charged by rawCost since the last checkpoint, and the topics whose
	// directories were. Guarded by mu.
	begun map[queueName]bool
}

// charge is the cost of the entries of some records.
type charge struct {
	end    int64 // physical offset after the records
	bytes  int64
	inodes int64
}

type queueName struct {
	topic string
	id    int32
}

// newQueueCost returns the cost of a queue without its entries: its directory and that of its topic.
func newQueueCost() int64 { return 2 * block }

// cost returns the disk space that the entry at a queue offset adds to that of the entries before it.
func (e *entries) cost(off int64) int64 {
	if e.perFile == 0 || off < 0 {
		return 0
	}
	if off == 0 {
		return newQueueCost() + block
	}
	at := off % e.perFile * entrySize
	if -at&(block-1) < entrySize { // a block begins within the entry
		return block
	}
	return 0
}

// rawCost returns the cost of the entries of valid records and blanks that another store has numbered. A queue can
// begin at any offset there, and fillers precede its first entry.
func (e *entries) rawCost(b []byte) (bytes int64, files Files) {
	for e.perFile > 0 && len(b) >= framing.BlankSize {
		size, magic := framing.Size(b)
		if size <= 0 || int(size) > len(b) {
			break
		}
		record := b[:size]
		b = b[size:]
		if magic == framing.MagicBlank {
			continue
		}
		v, err := message.Decode(record)
		if err != nil || !v.Queued() {
			continue
		}
		off := v.QueueOffset()
		bytes += e.cost(off)
		switch {
		case !e.queues.Exists(v.Topic(), v.QueueID()) && e.begin(v.Topic(), v.QueueID()):
			files.inodes += 1 + e.directories(v.Topic())
			if off > 0 {
				bytes += newQueueCost() + wholeBlocks(off%e.perFile*entrySize)
			}
		case off%e.perFile == 0:
			files.inodes++
		}
	}
	return bytes, files
}

// begin adds a queue to begun, and reports whether it is new there.
func (e *entries) begin(topic []byte, id int32) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.begun[queueName{string(topic), id}] {
		return false
	}
	if e.begun == nil {
		e.begun = map[queueName]bool{}
	}
	e.begun[queueName{string(topic), id}] = true
	return true
}

// add charges bytes until a checkpoint has reached a physical offset.
func (e *entries) add(end, bytes int64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for i := len(e.charges) - 1; i >= 0 && e.charges[i].end > end; i-- { // the log was truncated
		e.charges[i].end = end
	}
	e.charges = append(e.charges, charge{end: end, bytes: bytes})
	e.total.Add(bytes)
}

// addInodes adds inodes to the last charge.
func (e *entries) addInodes(n int64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if last := len(e.charges) - 1; last >= 0 {
		e.charges[last].inodes += n
		e.inodes.Add(n)
	}
}

// cancel removes the last charge, whose records were refused.
func (e *entries) cancel() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.begun = nil
	if last := len(e.charges) - 1; last >= 0 {
		e.total.Add(-e.charges[last].bytes)
		e.inodes.Add(-e.charges[last].inodes)
		e.charges = e.charges[:last]
	}
}

// settle removes the charges of the records below a physical offset.
func (e *entries) settle(below int64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.begun = nil
	n := 0
	for ; n < len(e.charges) && e.charges[n].end <= below; n++ {
		e.total.Add(-e.charges[n].bytes)
		e.inodes.Add(-e.charges[n].inodes)
	}
	e.charges = slices.Clone(e.charges[n:])
}

// SetQueues makes the reserve count queue entries. It is called before the first append.
func (r *Reserve) SetQueues(q Queues) {
	r.entries.queues = q
	r.entries.perFile = q.FileSize / entrySize
}

// EntryCost returns the disk space that a checkpoint needs for the entry at a queue offset, in addition to that of the
// entries before it.
func (r *Reserve) EntryCost(queueOffset int64) int64 { return r.entries.cost(queueOffset) }

// RawCost is the sum of [Reserve.EntryCost] for the valid records and blanks of another log. It also returns their
// files.
func (r *Reserve) RawCost(b []byte) (int64, Files) { return r.entries.rawCost(b) }

// Charge adds the cost of entries to the need, until a checkpoint has reached end, the physical offset after their
// records. Calls of Charge and Cancel must not overlap.
func (r *Reserve) Charge(end, cost int64) { r.entries.add(end, cost) }

// Cancel undoes the last Charge.
func (r *Reserve) Cancel() { r.entries.cancel() }

// ChargeReplayed keeps the space that the last run has left for entries: recovery has dispatched their records again,
// up to a physical offset.
func (r *Reserve) ChargeReplayed(end int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.entries.settle(math.MaxInt64)
	r.entries.add(end, r.queues.held.Load())
}

// Flushed removes the entries of the records below a physical offset from the need. They are in their files.
func (r *Reserve) Flushed(below int64) {
	if r != nil {
		r.entries.settle(below)
	}
}
