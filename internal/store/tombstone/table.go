package tombstone

import (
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

// errCorrupt is the corruption of the file.
var errCorrupt = message.NewKind("bad-deleted", "the list of deleted queues cannot be read")

// Options configure a table.
type Options struct {
	Paths layout.Store
	// Reserve has the disk space for the file. It may be nil.
	Reserve *reserve.Reserve
	// ReadOnly is set if another process may write the store. The caller then changes the table only by Reload.
	ReadOnly bool
}

// Table has the tombstones of a store, in the file warmlog/deleted: see [layout.Amendable].
//
//	{"version":1,"deleted":[{"topic":"orders","queue":0,"position":4711}],"xxhash64":"…"}
//
// An amendment is such a list, too. It replaces the tombstones of its queues, or removes them with the position -1.
//
// Its methods may be called concurrently.
type Table struct {
	current atomic.Pointer[Set] // nil while there is no file
	changes atomic.Uint64       // since Open
	// saving is set while tombstones are in effect whose position is not on disk. The channel is closed afterwards.
	saving atomic.Pointer[chan struct{}]

	options Options

	mu   sync.Mutex // held to change the tombstones; guards file
	file layout.Amendable[[]consumequeue.Deletion]
}

// Open reads the tombstones of a store. A store without the file has none.
func Open(o Options) (*Table, error) {
	t := &Table{options: o}
	t.file.Sealed = layout.Sealed{Path: o.Paths.Deleted(), Name: "deleted", Kind: errCorrupt}
	if err := t.load(); err != nil {
		return nil, err
	}
	if !o.ReadOnly && t.file.HasRoom() { // the process may have died before it synced an amendment
		if err := fsutil.Sync([]string{t.file.Path}, o.Paths.Parts()); err != nil {
			return nil, err
		}
	}
	return t, nil
}

// IsDeleted reports whether a record at a physical offset belongs to a deleted generation of its queue.
func (t *Table) IsDeleted(topic []byte, id int32, pos int64) bool {
	all := t.get()
	return !all.isEmpty() && pos < all.Below(string(topic), id)
}

// Below returns the position of a queue's tombstone, or 0.
func (t *Table) Below(topic string, id int32) int64 { return t.get().Below(topic, id) }

// Lookup is Below for callers that must tell a tombstone at position 0 from none.
func (t *Table) Lookup(topic string, id int32) (pos int64, ok bool) {
	return t.get().lookup(consumequeue.Named{Topic: topic, ID: id})
}

// IsEmpty reports whether there is no tombstone. It may be false for a while after the last one was removed.
func (t *Table) IsEmpty() bool { return t.get().isEmpty() }

// List returns the tombstones, sorted by position.
func (t *Table) List() []consumequeue.Deletion {
	if all := t.get(); all != nil {
		return sortedDeletions(all.all)
	}
	return nil
}

// Set returns the present tombstones without copying them. The result is not nil.
func (t *Table) Set() *Set {
	if all := t.get(); all != nil {
		return all
	}
	return emptySet()
}

// Changes counts the changes since Open, without those of Reload and of an unsaved Trial.
func (t *Table) Changes() uint64 { return t.changes.Load() }

// Reload reads the changes of another process, and returns the tombstones that are new or have moved, sorted by
// position. It omits undecided ones, which the writer is about to replace. It always reads the file, because inode,
// size and time can be the same after a change.
func (t *Table) Reload() ([]consumequeue.Deletion, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	known := t.get()
	switch lists, ok := t.file.ReadNew(); {
	case !ok:
		if err := t.load(); err != nil {
			return nil, err
		}
	case len(lists) > 0:
		t.current.Store(known.with(positionsOf(lists...)).settled())
	}
	if t.get() == known {
		return nil, nil
	}
	isUndecided := func(one consumequeue.Deletion) bool { return one.Position == undecided }
	return slices.DeleteFunc(t.get().Since(known), isUndecided), nil
}

// Add saves tombstones whose positions are known. Each replaces the tombstone of its queue.
func (t *Table) Add(list []consumequeue.Deletion) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.save(positionsOf(list))
}

// Truncate moves the tombstones beyond the end of a truncated log back to it: new records there are not deleted. The
// caller blocks appends and deletions.
func (t *Table) Truncate(end int64) error { return t.moveBack(end, end) }

// Decide completes a [Deletion] that a crash has interrupted, at the end of the log. Unlike Truncate it keeps the
// tombstones that a slave has received in advance.
func (t *Table) Decide(end int64) error { return t.moveBack(undecided-1, end) }

// moveBack gives the tombstones above a position a lower one.
func (t *Table) moveBack(above, to int64) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.save(t.get().moved(func(pos int64) bool { return pos > above }, to))
}

// Clear removes all tombstones. The caller has deleted the log.
func (t *Table) Clear() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.saveAll(emptySet())
}

// Log is the part of the commit log that Expire needs.
type Log interface {
	Min() int64
	SegmentSize() int64
}

// Expire drops the tombstones below the log. One at its beginning stays, because the queue table of the last checkpoint
// may be from just before that deletion.
func (t *Table) Expire(log Log) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	logMin := log.Min()
	if t.get().isEmpty() || t.get().lowest >= logMin {
		return nil
	}
	// Retention removes a segment from the log before it deletes the file. No crash may bring that file back.
	dir := t.options.Paths.CommitLog()
	if _, err := os.Lstat(filepath.Join(dir, layout.FileName(logMin-log.SegmentSize()))); err == nil {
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

// Seal gives the file the version that releases up to 0.3 read. The store calls it when it closes. After an error the
// file is still valid.
func (t *Table) Seal() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.file.HasRoom() {
		return nil
	}
	_, err := t.replace(t.get(), false)
	return err
}

// get returns the present tombstones, or nil.
func (t *Table) get() *Set { return t.current.Load() }

// load reads the file, if there is one.
func (t *Table) load() error {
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

// write gives the file the tombstones that are in effect, with some changes. These must include each queue for which
// the file has another position. changed reports whether the file may have the new content, also after an error.
func (t *Table) write(changes positions) (changed bool, err error) {
	changed, isDone := t.file.Amend(sortedDeletions(maps.All(changes)))
	if isDone {
		return true, nil
	}
	replaced, err := t.replace(t.get().with(changes), true)
	return changed || replaced, err
}

// replace replaces the file: see [layout.Amendable.Write]. replaced reports whether the file has the new content, also
// after an error.
func (t *Table) replace(all *Set, withRoom bool) (replaced bool, err error) {
	list := sortedDeletions(all.all)
	err = t.options.Reserve.Spend(func() error {
		err := t.file.Write(list, withRoom)
		replaced = replaced || err == nil || errors.Is(err, layout.ErrNameUnsynced)
		return err
	})
	t.options.Reserve.MeasureFiles()
	return replaced, err
}

// publish replaces the tombstones that are in effect.
func (t *Table) publish(all *Set) {
	t.current.Store(all)
	t.changes.Add(1)
}

// save changes tombstones, first on disk.
func (t *Table) save(changes positions) error {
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
func (t *Table) saveAll(all *Set) error {
	if _, err := t.replace(all, true); err != nil {
		return err
	}
	t.publish(all)
	return nil
}
