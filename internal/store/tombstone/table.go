package tombstone

import (
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/reserve"
)

// AllQueues is the queue id of a tombstone for all work that waits for a topic. It hides no record of other queues, so
// it is stored and replicated like any other.
const AllQueues = math.MaxInt32

// Options configure a table.
type Options struct {
	Paths layout.Store
	// Reserve has the disk space for the file. It may be nil.
	Reserve *reserve.Reserve
	// Sync waits until the log is on disk up to a physical offset. It may be nil.
	Sync func(to int64) error
	// AreNeeded reports whether tombstones must outlast their records. It may be nil.
	AreNeeded func() bool
	// ReadOnly is set if another process may write the store. The caller then writes no file.
	ReadOnly bool
}

// Table has the tombstones of a store. Its methods may be called concurrently. Unless they say otherwise, they concern
// the applied tombstones.
type Table struct {
	applied atomic.Pointer[Set] // nil before the first deletion; stored with mu held, as are the next two fields
	written atomic.Pointer[Set] // applied, with those in expected
	changes atomic.Uint64

	options Options

	fileMu sync.Mutex // guards file
	file   layout.Amendable[[]entry]

	mu       sync.Mutex              // guards the following fields
	expected []consumequeue.Deletion // written, but not applied; in order of position
	unsaved  marks                   // applied, but not in the file
	inTrial  bool
}

// IsDeleted reports whether a record at a physical offset belongs to a deleted generation of its queue.
func (t *Table) IsDeleted(topic []byte, id int32, pos int64) bool {
	return t.applied.Load().IsDeleted(topic, id, pos)
}

// Below returns the position of a queue's tombstone, or 0.
func (t *Table) Below(topic string, id int32) int64 { return t.applied.Load().Below(topic, id) }

// Lookup is Below for callers that must tell a tombstone at position 0 from none.
func (t *Table) Lookup(topic string, id int32) (pos int64, ok bool) {
	m, ok := t.applied.Load().lookup(consumequeue.Named{Topic: topic, ID: id})
	return m.position, ok
}

// IsEmpty reports whether there is no tombstone. It may be false for a while after the last one was removed.
func (t *Table) IsEmpty() bool { return t.applied.Load().isEmpty() }

// List returns the tombstones, sorted by position.
func (t *Table) List() []consumequeue.Deletion { return t.applied.Load().List() }

// Newest returns the highest position of a tombstone with a record, or 0.
func (t *Table) Newest() (pos int64) {
	for _, m := range t.applied.Load().all {
		if m.isRecorded() {
			pos = max(pos, m.position)
		}
	}
	return pos
}

// Written returns the tombstones that the table will have once the whole log is applied. It copies nothing.
func (t *Table) Written() *Set { return t.written.Load() }

// Changes grows with each change of [Table.Written] since Open, except for those of Reload.
func (t *Table) Changes() uint64 { return t.changes.Load() }

// Expect adds the tombstones of a record that has entered the log to [Table.Written].
func (t *Table) Expect(list []consumequeue.Deletion) {
	t.mu.Lock()
	defer t.mu.Unlock()
	written := t.written.Load()
	changes := written.raises(list)
	if len(changes) == 0 { // dispatch was faster
		return
	}
	// A merge would hold up the appends of a master. Apply does it, unless that is far behind.
	if len(t.expected) > maxUnsettled {
		written = written.settled()
	}
	t.expected = append(t.expected, list...)
	t.written.Store(written.with(changes))
	t.changes.Add(1)
}

// maxUnsettled is the number of expected tombstones above which the written set is kept apart from the applied one.
const maxUnsettled = 256

// Abandon removes the expected tombstones beyond the end of a truncated log.
func (t *Table) Abandon(end int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.countExpectedLocked(end); n < len(t.expected) {
		t.expected = t.expected[:n]
		t.publishLocked(t.applied.Load())
	}
}

// countExpectedLocked returns the number of expected tombstones up to a position.
func (t *Table) countExpectedLocked(pos int64) int {
	if n := slices.IndexFunc(t.expected, func(one consumequeue.Deletion) bool { return one.Position > pos }); n >= 0 {
		return n
	}
	return len(t.expected)
}

// Apply applies the tombstones of one record, and returns those that are new. It does no I/O.
func (t *Table) Apply(list []consumequeue.Deletion) (news []consumequeue.Deletion) {
	if len(list) == 0 {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	before, written := t.applied.Load(), t.written.Load()
	changes := before.raises(list)
	maps.Copy(t.unsaved, changes)
	next := before.with(changes).settled()
	t.expected = t.expected[t.countExpectedLocked(list[0].Position):]
	if len(t.expected) > maxUnsettled && len(written.raises(list)) == 0 {
		t.applied.Store(next)
	} else {
		t.publishLocked(next)
	}
	return slices.DeleteFunc(slices.Clone(list), func(one consumequeue.Deletion) bool {
		return before.Below(one.Topic, one.QueueID) >= one.Position
	})
}

// publishLocked replaces the applied tombstones.
func (t *Table) publishLocked(applied *Set) {
	if len(t.expected) == 0 {
		t.expected = nil // frees the list of a large topic
	}
	t.written.Store(applied.with(applied.raises(t.expected)))
	t.applied.Store(applied)
	t.changes.Add(1)
}

// Abandoned returns the queues whose deletion records lie beyond the end of a truncated log, as the argument of
// [Table.Try]. In a read-only store it omits those in the file, which the writer takes back.
func (t *Table) Abandoned(end int64) []consumequeue.Deletion {
	t.mu.Lock()
	defer t.mu.Unlock()
	candidates := t.applied.Load().all
	if t.options.ReadOnly {
		candidates = maps.All(t.unsaved)
	}
	var list []consumequeue.Deletion
	for name, m := range candidates {
		if m.isRecorded() && m.position > end {
			list = append(list, consumequeue.Deletion{Topic: name.Topic, QueueID: name.ID, Position: m.unrecorded})
		}
	}
	return list
}
