package dispatch

import (
	"cmp"
	"errors"
	"io/fs"
	"slices"
	"sync/atomic"

	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/layout"
	"github.com/warmlog/warmlog/message"
)

// errTombstones is the corruption of the file.
var errTombstones = message.NewKind("bad-deleted", "the list of deleted queues cannot be read")

// tombstones are the deleted generations of queues, in the file warmlog/deleted: see [layout.Sealed].
//
//	{"version":1,"deleted":[{"topic":"orders","queue":0,"position":4711}],"xxhash64":"…"}
//
// The log keeps the records until they expire. The tombstones hide them when queues are rebuilt.
//
// Readers take no lock. Writers hold the lock of the appender, or are the only change of the store.
type tombstones struct {
	path    string
	current atomic.Pointer[positions] // immutable
	changes atomic.Uint64             // since the store was opened
}

// positions contains, by queue, the physical offset below which its records are deleted.
type positions map[consumequeue.Named]int64

func queueOf(d consumequeue.Deletion) consumequeue.Named {
	return consumequeue.Named{Topic: d.Topic, ID: d.QueueID}
}

func (p positions) setAll(list []consumequeue.Deletion) {
	for _, one := range list {
		p[queueOf(one)] = one.Position
	}
}

// sorted returns the tombstones by position.
func (p positions) sorted() []consumequeue.Deletion {
	if p == nil {
		return nil
	}
	list := make([]consumequeue.Deletion, 0, len(p))
	for q, pos := range p {
		list = append(list, consumequeue.Deletion{Topic: q.Topic, QueueID: q.ID, Position: pos})
	}
	slices.SortFunc(list, func(a, b consumequeue.Deletion) int {
		return cmp.Or(
			cmp.Compare(a.Position, b.Position), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.QueueID, b.QueueID))
	})
	return list
}

// get returns the present tombstones. The caller must not change them.
func (t *tombstones) get() positions {
	if all := t.current.Load(); all != nil {
		return *all
	}
	return nil
}

func (t *tombstones) file() layout.Sealed {
	return layout.Sealed{Path: t.path, Name: "deleted", Kind: errTombstones}
}

// load reads the file, if there is one.
func (t *tombstones) load() error {
	var list []consumequeue.Deletion
	err := t.file().Read(&list)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	all := positions{}
	all.setAll(list)
	t.current.Store(&all)
	return nil
}

// save replaces all tombstones, first on disk.
func (t *tombstones) save(all positions) error {
	if err := t.file().Write(all.sorted()); err != nil {
		return err
	}
	t.current.Store(&all)
	t.changes.Add(1)
	return nil
}

// add saves more tombstones. It drops those whose records have expired.
func (t *tombstones) add(list []consumequeue.Deletion, logMin int64) error {
	all := positions{}
	for q, pos := range t.get() {
		if pos > logMin {
			all[q] = pos
		}
	}
	all.setAll(list)
	return t.save(all)
}

// TruncateTombstones moves the tombstones beyond the end of a truncated log back to it: new records there are not
// deleted. The caller blocks appends and deletions.
func (d *Dispatcher) TruncateTombstones(end int64) error {
	all := positions{}
	moved := false
	for q, pos := range d.tombstones.get() {
		moved = moved || pos > end
		all[q] = min(pos, end)
	}
	if !moved {
		return nil
	}
	return d.tombstones.save(all)
}

// IsDeleted reports whether a record at a physical offset belongs to a deleted generation of its queue.
func (d *Dispatcher) IsDeleted(topic []byte, id int32, pos int64) bool {
	all := d.tombstones.get()
	return len(all) > 0 && pos < all[consumequeue.Named{Topic: string(topic), ID: id}]
}

// ContainsTombstone reports whether the queue of a tombstone already has one at the same position or above.
func (d *Dispatcher) ContainsTombstone(one consumequeue.Deletion) bool {
	pos, ok := d.tombstones.get()[queueOf(one)]
	return ok && pos >= one.Position
}

// Tombstones returns the tombstones, sorted by position.
func (d *Dispatcher) Tombstones() []consumequeue.Deletion { return d.tombstones.get().sorted() }

// TombstoneChanges counts the changes of the tombstones since the store was opened.
func (d *Dispatcher) TombstoneChanges() uint64 { return d.tombstones.changes.Load() }
