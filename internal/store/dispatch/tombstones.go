package dispatch

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/reserve"
	"github.com/warmlog/warmlog/message"
)

// AllQueues is the queue id of a tombstone for all work that waits for a topic. It hides no record of other queues, so
// earlier releases store and replicate it like any other.
const AllQueues = math.MaxInt32

// undecided is the position of a tombstone in the file while its deletion has not taken effect. It stands for the end
// of the log. Earlier releases move it there like any tombstone beyond the end.
const undecided = math.MaxInt64

// errTombstones is the corruption of the file.
var errTombstones = message.NewKind("bad-deleted", "the list of deleted queues cannot be read")

// tombstones are the deleted generations of queues, in the file warmlog/deleted: see [layout.Sealed].
//
//	{"version":1,"deleted":[{"topic":"orders","queue":0,"position":4711}],"xxhash64":"…"}
//
// The log keeps the records until they expire. The tombstones hide them when queues are rebuilt.
//
// Readers take no lock.
type tombstones struct {
	mu      sync.Mutex // held to change them, unless that is the only change of the store
	path    string
	reserve *reserve.Reserve          // nil in a read-only store
	current atomic.Pointer[positions] // immutable
	changes atomic.Uint64             // since the store was opened
	// saving is set while tombstones are in effect whose position is not on disk. The channel is closed afterwards.
	saving atomic.Pointer[chan struct{}]

	// directoryMu is held to create or remove the directories of topics.
	directoryMu sync.Mutex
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

// write replaces the content of the file. replaced reports whether the file has the new content, also after an error.
func (t *tombstones) write(all positions) (replaced bool, err error) {
	list := all.sorted()
	err = t.reserve.Spend(func() error {
		err := t.file().Write(list)
		replaced = replaced || err == nil || errors.Is(err, layout.ErrNameUnsynced)
		return err
	})
	t.reserve.MeasureFiles()
	return replaced, err
}

// publish replaces the tombstones that are in effect.
func (t *tombstones) publish(all positions) {
	t.current.Store(&all)
	t.changes.Add(1)
}

// save replaces all tombstones, first on disk.
func (t *tombstones) save(all positions) error {
	if _, err := t.write(all); err != nil {
		return err
	}
	t.publish(all)
	return nil
}

// with returns a copy of the tombstones with some more.
func (t *tombstones) with(list []consumequeue.Deletion) positions {
	all := positions{}
	maps.Copy(all, t.get())
	all.setAll(list)
	return all
}

// add saves more tombstones.
func (t *tombstones) add(list []consumequeue.Deletion) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.save(t.with(list))
}

// expireTombstones drops the tombstones below the log. One at its beginning stays, because the queue table of the last
// checkpoint may be from just before that deletion.
func (d *Dispatcher) expireTombstones() error {
	t := &d.tombstones
	t.mu.Lock()
	defer t.mu.Unlock()
	logMin := d.log.Min()
	if !slices.ContainsFunc(slices.Collect(maps.Values(t.get())), func(pos int64) bool { return pos < logMin }) {
		return nil
	}
	// Retention removes a segment from the log before it deletes the file. No crash may bring that file back.
	dir := d.options.Paths.CommitLog()
	if _, err := os.Lstat(filepath.Join(dir, layout.FileName(logMin-d.log.SegmentSize()))); err == nil {
		return nil
	}
	if err := fsutil.SyncDir(dir); err != nil {
		return err
	}
	kept := positions{}
	for q, pos := range t.get() {
		if pos >= logMin {
			kept[q] = pos
		}
	}
	return t.save(kept)
}

// TruncateTombstones moves the tombstones beyond the end of a truncated log back to it: new records there are not
// deleted. The caller blocks appends and deletions.
func (d *Dispatcher) TruncateTombstones(end int64) error { return d.tombstones.moveBack(end, end) }

// DecideTombstones completes a deletion that a crash has interrupted, at the end of the log: see
// [Dispatcher.DeleteQueues]. Unlike TruncateTombstones it keeps the tombstones that a slave has received in advance.
func (d *Dispatcher) DecideTombstones(end int64) error {
	return d.tombstones.moveBack(undecided-1, end)
}

// moveBack gives the tombstones above a position a lower one.
func (t *tombstones) moveBack(above, to int64) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := t.with(nil)
	moved := false
	for q, pos := range all {
		if pos > above {
			all[q], moved = to, true
		}
	}
	if !moved {
		return nil
	}
	return t.save(all)
}

// IsDeleted reports whether a record at a physical offset belongs to a deleted generation of its queue.
func (d *Dispatcher) IsDeleted(topic []byte, id int32, pos int64) bool {
	all := d.tombstones.get()
	return len(all) > 0 && pos < all[consumequeue.Named{Topic: string(topic), ID: id}]
}

// DeletedBelow returns the position of a queue's tombstone, or 0.
func (d *Dispatcher) DeletedBelow(topic string, id int32) int64 {
	return d.tombstones.get()[consumequeue.Named{Topic: topic, ID: id}]
}

// ContainsTombstone reports whether the queue of a tombstone already has one at the same position or above, or whether
// the tombstone has expired here.
func (d *Dispatcher) ContainsTombstone(one consumequeue.Deletion) bool {
	pos, ok := d.tombstones.get()[queueOf(one)]
	return ok && pos >= one.Position || one.Position < d.log.Min()
}

// Tombstones returns the tombstones, sorted by position.
func (d *Dispatcher) Tombstones() []consumequeue.Deletion { return d.tombstones.get().sorted() }

// TombstoneChanges counts the changes of the tombstones since the store was opened.
func (d *Dispatcher) TombstoneChanges() uint64 { return d.tombstones.changes.Load() }
