package dispatch

import (
	"errors"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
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

// tombstones are the deleted generations of queues, in the file warmlog/deleted: see [layout.Amendable].
//
//	{"version":1,"deleted":[{"topic":"orders","queue":0,"position":4711}],"xxhash64":"…"}
//
// An amendment is such a list, too. It replaces the tombstones of its queues, or removes them with the position -1.
//
// The log keeps the records until they expire. The tombstones hide them when queues are rebuilt.
//
// Readers take no lock.
type tombstones struct {
	mu      sync.Mutex // held to change them in a writable store
	file    layout.Amendable[[]consumequeue.Deletion]
	reserve *reserve.Reserve // nil in a read-only store
	current atomic.Pointer[TombstoneSet]
	changes atomic.Uint64 // since the store was opened
	// saving is set while tombstones are in effect whose position is not on disk. The channel is closed afterwards.
	saving atomic.Pointer[chan struct{}]

	// directoryMu is held to create or remove the directories of topics.
	directoryMu sync.Mutex
}

// get returns the present tombstones.
func (t *tombstones) get() *TombstoneSet { return t.current.Load() }

func (t *tombstones) setPath(path string) {
	t.file.Sealed = layout.Sealed{Path: path, Name: "deleted", Kind: errTombstones}
}

// load reads the file, if there is one.
func (t *tombstones) load() error {
	lists, err := t.file.Read()
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	t.current.Store(emptySet().with(positionsOf(lists...)).merged())
	return nil
}

// reload reads the changes of another process.
func (t *tombstones) reload() error {
	lists, ok := t.file.ReadNew()
	if !ok {
		return t.load()
	}
	if len(lists) > 0 {
		t.current.Store(t.get().with(positionsOf(lists...)).settled())
	}
	return nil
}

// write gives the file the tombstones that are in effect, with some changes. These must include each queue for which
// the file has another position. changed reports whether the file may have the new content, also after an error.
func (t *tombstones) write(changes positions) (changed bool, err error) {
	changed, isDone := t.file.Amend(sortedDeletions(maps.All(changes)))
	if isDone {
		return true, nil
	}
	replaced, err := t.replace(t.get().with(changes), true)
	return changed || replaced, err
}

// replace replaces the file: see [layout.Amendable.Write]. replaced reports whether the file has the new content, also
// after an error.
func (t *tombstones) replace(all *TombstoneSet, withRoom bool) (replaced bool, err error) {
	list := sortedDeletions(all.all)
	err = t.reserve.Spend(func() error {
		err := t.file.Write(list, withRoom)
		replaced = replaced || err == nil || errors.Is(err, layout.ErrNameUnsynced)
		return err
	})
	t.reserve.MeasureFiles()
	return replaced, err
}

// publish replaces the tombstones that are in effect.
func (t *tombstones) publish(all *TombstoneSet) {
	t.current.Store(all)
	t.changes.Add(1)
}

// save changes tombstones, first on disk.
func (t *tombstones) save(changes positions) error {
	if len(changes) == 0 {
		return nil
	}
	if _, err := t.write(changes); err != nil {
		return err
	}
	t.publish(t.get().with(changes).settled())
	return nil
}

// saveAll replaces all tombstones, first on disk.
func (t *tombstones) saveAll(all *TombstoneSet) error {
	if _, err := t.replace(all, true); err != nil {
		return err
	}
	t.publish(all)
	return nil
}

// add saves more tombstones.
func (t *tombstones) add(list []consumequeue.Deletion) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.save(positionsOf(list))
}

// SealTombstones gives the file of tombstones the version that earlier releases read. The store is closing. After a
// failure the file is still valid.
func (d *Dispatcher) SealTombstones() {
	t := &d.tombstones
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.file.HasRoom() {
		return
	}
	if _, err := t.replace(t.get(), false); err != nil {
		d.options.Logger.Warn("cannot rewrite the tombstones; releases up to 0.3 refuse the store until the next close",
			"file", t.file.Path, "error", err)
	}
}

// expireTombstones drops the tombstones below the log. One at its beginning stays, because the queue table of the last
// checkpoint may be from just before that deletion.
func (d *Dispatcher) expireTombstones() error {
	t := &d.tombstones
	t.mu.Lock()
	defer t.mu.Unlock()
	logMin := d.log.Min()
	if t.get().isEmpty() || t.get().lowest >= logMin {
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
	if err := t.save(t.get().moved(func(pos int64) bool { return pos < logMin }, absent)); err != nil {
		return err
	}
	t.current.Store(t.get().merged()) // raises lowest
	return nil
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
	return t.save(t.get().moved(func(pos int64) bool { return pos > above }, to))
}

// IsDeleted reports whether a record at a physical offset belongs to a deleted generation of its queue.
func (d *Dispatcher) IsDeleted(topic []byte, id int32, pos int64) bool {
	all := d.tombstones.get()
	return !all.isEmpty() && pos < all.Below(string(topic), id)
}

// DeletedBelow returns the position of a queue's tombstone, or 0.
func (d *Dispatcher) DeletedBelow(topic string, id int32) int64 {
	return d.tombstones.get().Below(topic, id)
}

// ContainsTombstone reports whether the queue of a tombstone already has one at the same position or above, or whether
// the tombstone has expired here.
func (d *Dispatcher) ContainsTombstone(one consumequeue.Deletion) bool {
	pos, ok := d.tombstones.get().lookup(queueOf(one))
	return ok && pos >= one.Position || one.Position < d.log.Min()
}

// Tombstones returns the tombstones, sorted by position.
func (d *Dispatcher) Tombstones() []consumequeue.Deletion {
	if all := d.tombstones.get(); all != nil {
		return sortedDeletions(all.all)
	}
	return nil
}

// TombstoneSet returns the present tombstones without copying them. The result is not nil.
func (d *Dispatcher) TombstoneSet() *TombstoneSet {
	if all := d.tombstones.get(); all != nil {
		return all
	}
	return emptySet()
}

// TombstoneChanges counts the changes of the tombstones since the store was opened.
func (d *Dispatcher) TombstoneChanges() uint64 { return d.tombstones.changes.Load() }
