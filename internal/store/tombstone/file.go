package tombstone

import (
	"errors"
	"io/fs"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/kinds"
	"github.com/warmlog/warmlog/internal/files/layout"
)

// The file warmlog/deleted is a [layout.Amendable]:
//
//	{"version":1,"deleted":[{"topic":"orders","queue":0,"position":4711,"unrecorded":0}],"xxhash64":"…"}
//
// An amendment is such a list, too. It replaces the tombstones of its queues, or removes them with the position -1.

// errCorrupt is the corruption of the file.
var errCorrupt = kinds.New("bad-deleted", "the list of deleted queues cannot be read")

// entry is a tombstone in the file.
type entry struct {
	consumequeue.Deletion
	// Unrecorded is mark.unrecorded; nil: the position.
	Unrecorded *int64 `json:"unrecorded,omitempty"`
}

// entriesOf returns tombstones by position.
func entriesOf(all iter.Seq2[consumequeue.Named, mark]) []entry {
	list := []entry{}
	for q, m := range all {
		e := entry{Deletion: consumequeue.Deletion{Topic: q.Topic, QueueID: q.ID, Position: m.position}}
		if m.isRecorded() {
			e.Unrecorded = new(m.unrecorded)
		}
		list = append(list, e)
	}
	slices.SortFunc(list, func(a, b entry) int { return compareDeletions(a.Deletion, b.Deletion) })
	return list
}

// marksOf returns the tombstones in some lists. A later one replaces an earlier one of its queue.
func marksOf(lists [][]entry) marks {
	all := marks{}
	for _, list := range lists {
		for _, e := range list {
			m := mark{e.Position, e.Position}
			if e.Unrecorded != nil {
				m.unrecorded = *e.Unrecorded
			}
			all[queueOf(e.Deletion)] = m
		}
	}
	return all
}

// Open reads the tombstones of a store. A store without the file has none.
func Open(o Options) (*Table, error) {
	t := &Table{options: o, unsaved: marks{}}
	t.file.Sealed = layout.Sealed{Path: o.Paths.Deleted(), Name: "deleted", Kind: errCorrupt}
	all, err := t.read()
	if err != nil {
		return nil, err
	}
	t.applied.Store(all)
	t.written.Store(all)
	if !o.ReadOnly && t.file.HasRoom() { // the process may have died before it synced an amendment
		if err := fsutil.Sync([]string{t.file.Path}, o.Paths.Parts()); err != nil {
			return nil, err
		}
	}
	return t, nil
}

// read returns the tombstones in the file, or nil if there is none.
func (t *Table) read() (*Set, error) {
	lists, err := t.file.Read()
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return emptySet().with(marksOf(lists)).merged(), nil
}

// Reload reads the changes of another process, whose log begins at a physical offset. It returns the tombstones that
// are new or have moved, sorted by position, and the queues whose deletion records were truncated, as the argument of
// [Table.Try]. It always reads the file, because inode, size and time can be the same after a change.
//
// The caller applies no record during the call.
func (t *Table) Reload(logMin int64) (news, takenBack []consumequeue.Deletion, err error) {
	t.fileMu.Lock()
	defer t.fileMu.Unlock()
	known := t.applied.Load()
	lists, isAmended := t.file.ReadNew()
	changes := marksOf(lists)
	next := known.with(changes).settled()
	inFile := func(name consumequeue.Named) mark { return changes[name] }
	if !isAmended {
		if next, err = t.read(); err != nil {
			return nil, nil, err
		}
		inFile = func(name consumequeue.Named) mark { return mark{position: next.Below(name.Topic, name.ID)} }
	}
	if next == known || next == nil {
		return nil, nil, nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.unsaved, func(name consumequeue.Named, m mark) bool {
		return m.position < logMin || m.position <= inFile(name).position
	})
	all := next.with(t.unsaved)
	t.applied.Store(all)
	t.written.Store(all)
	if !isAmended { // a trial replaces the file
		for name, was := range known.all {
			if now, _ := all.lookup(name); was.isRecorded() && was.position >= logMin && now.position < was.position {
				one := consumequeue.Deletion{Topic: name.Topic, QueueID: name.ID, Position: now.position}
				takenBack = append(takenBack, one)
			}
		}
	}
	return slices.DeleteFunc(all.Since(known), isUndecided), takenBack, nil
}

// Save writes the applied tombstones that the file lacks. During a trial it does nothing.
func (t *Table) Save() error { return t.change(func(*Set) marks { return nil }) }

// Clear removes all tombstones. The caller has deleted the log.
func (t *Table) Clear() error {
	t.fileMu.Lock()
	defer t.fileMu.Unlock()
	if err := t.replace(nil); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.expected, t.unsaved = nil, marks{}
	t.publishLocked(emptySet())
	return nil
}

// Log is the part of the commit log that Expire needs.
type Log interface {
	Min() int64
	SegmentSize() int64
}

// Expire drops the tombstones below the log. One at its beginning stays, because the queue table of the last checkpoint
// may be from just before that deletion.
func (t *Table) Expire(log Log) error {
	logMin := log.Min()
	if all := t.applied.Load(); all.isEmpty() || all.lowest >= logMin {
		return nil
	}
	if areNeeded := t.options.AreNeeded; areNeeded != nil && areNeeded() {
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
	err := t.changeEach(func(m mark) mark {
		if m.position < logMin {
			return absent
		}
		return m
	})
	all := t.applied.Load()
	merged := all.merged() // raises lowest
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.applied.Load() == all {
		t.publishLocked(merged)
	}
	return err
}

// changeEach gives each tombstone the result of a function.
func (t *Table) changeEach(f func(mark) mark) error {
	return t.change(func(all *Set) marks { return all.changed(f) })
}

// change writes some changes together with the unsaved tombstones, and then puts them into effect. During a trial it
// does nothing.
func (t *Table) change(choose func(*Set) marks) error {
	t.fileMu.Lock()
	defer t.fileMu.Unlock()
	t.mu.Lock()
	before, saving, inTrial := t.applied.Load(), maps.Clone(t.unsaved), t.inTrial
	t.mu.Unlock()
	changes := choose(before)
	if inTrial || len(changes)+len(saving) == 0 {
		return nil
	}
	if err := t.write(before, saving, changes); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.unsaved, func(name consumequeue.Named, m mark) bool { return m == saving[name] })
	// A record that was applied during the write wins.
	maps.DeleteFunc(changes, func(name consumequeue.Named, m mark) bool {
		later, ok := t.unsaved[name]
		return ok && later.position > m.position
	})
	if len(changes) > 0 {
		t.publishLocked(t.applied.Load().with(changes).settled())
	}
	return nil
}

// write gives the file a set, of which it lacks the unsaved tombstones, with some changes.
func (t *Table) write(all *Set, unsaved, changes marks) error {
	var newest int64
	for _, m := range unsaved {
		newest = max(newest, m.position)
	}
	if t.options.Sync != nil && newest > 0 {
		if err := t.options.Sync(newest); err != nil {
			return err
		}
	}
	both := maps.Clone(unsaved)
	maps.Copy(both, changes)
	if _, isDone := t.file.Amend(entriesOf(maps.All(both))); isDone {
		return nil
	}
	return t.replace(all.with(changes))
}

// replace replaces the file: see [layout.Amendable.Write].
func (t *Table) replace(all *Set) error {
	list := entriesOf(all.all)
	defer t.options.Reserve.MeasureFiles()
	return t.options.Reserve.Spend(func() error { return t.file.Write(list) })
}
