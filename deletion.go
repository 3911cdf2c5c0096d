package warmlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync/atomic"

	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/layout"
	"github.com/warmlog/warmlog/message"
)

// Deletion is a tombstone: records of a queue below a physical offset are deleted.
type Deletion = consumequeue.Deletion

// deletions are the tombstones of a store, in the file warmlog/deleted: see [layout.Sealed].
//
//	{"version":1,"deleted":[{"topic":"orders","queue":0,"position":4711}],"xxhash64":"…"}
//
// The log keeps the records until they expire. The tombstones hide them when queues are rebuilt.
type deletions struct {
	at atomic.Pointer[map[Deletion]int64] // position by queue; the keys have Position 0; immutable
	// changes counts the changes since the store was opened.
	changes atomic.Uint64
}

// deletedFile returns the tombstone file of a store.
func deletedFile(path string) layout.Sealed {
	return layout.Sealed{Path: path, Name: "deleted", Kind: errDeleted}
}

// errDeleted is the corruption of the file.
var errDeleted = message.NewKind("bad-deleted", "the list of deleted queues cannot be read")

// covers reports whether a record at a physical offset belongs to a deleted generation of its queue.
func (d *deletions) covers(topic []byte, id int32, pos int64) bool {
	all := d.positions()
	return len(all) > 0 && pos < all[Deletion{Topic: string(topic), QueueID: id}]
}

// positions returns the present value of at.
func (d *deletions) positions() map[Deletion]int64 {
	if all := d.at.Load(); all != nil {
		return *all
	}
	return nil
}

// load reads the file, if there is one.
func (d *deletions) load(path string) error {
	var list []Deletion
	if err := deletedFile(path).Read(&list); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	all := map[Deletion]int64{}
	for _, one := range list {
		all[queueOf(one)] = one.Position
	}
	d.at.Store(&all)
	return nil
}

// add writes tombstones to disk. It drops those whose records have expired.
func (d *deletions) add(path string, list []Deletion, logMin int64) error {
	all := map[Deletion]int64{}
	for _, one := range d.list() {
		if one.Position > logMin {
			all[queueOf(one)] = one.Position
		}
	}
	for _, one := range list {
		all[queueOf(one)] = one.Position
	}
	return d.save(path, all)
}

// truncate moves tombstones beyond the end of a truncated log back to it: new records there are not deleted.
func (d *deletions) truncate(path string, off int64) error {
	all := map[Deletion]int64{}
	above := false
	for _, one := range d.list() {
		above = above || one.Position > off
		all[queueOf(one)] = min(one.Position, off)
	}
	if !above {
		return nil
	}
	return d.save(path, all)
}

// queueOf returns the key of a tombstone.
func queueOf(d Deletion) Deletion { return Deletion{Topic: d.Topic, QueueID: d.QueueID} }

// list returns the tombstones, sorted by position.
func (d *deletions) list() []Deletion {
	known := d.at.Load()
	if known == nil {
		return nil
	}
	list := make([]Deletion, 0, len(*known))
	for one, pos := range *known {
		one.Position = pos
		list = append(list, one)
	}
	slices.SortFunc(list, func(a, b Deletion) int {
		return cmp.Or(cmp.Compare(a.Position, b.Position), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.QueueID, b.QueueID))
	})
	return list
}

// save replaces all tombstones.
func (d *deletions) save(path string, all map[Deletion]int64) error {
	next := deletions{}
	next.at.Store(&all)
	if err := deletedFile(path).Write(next.list()); err != nil {
		return err
	}
	d.at.Store(&all)
	d.changes.Add(1)
	return nil
}

// Deletions returns the tombstones of deleted queues whose records may still be in the log, sorted by position.
func (s *Store) Deletions() []Deletion { return s.deleted.list() }

// DeleteTopic deletes all queues of a topic. New messages in them get offsets from 0 on. The deleted records
// stay in the log, hidden, until retention deletes their segments. DeleteTopic returns once everything is on
// disk. Slices that callers hold stay valid. After [ErrFailed] nothing can be deleted.
func (s *Store) DeleteTopic(ctx context.Context, topic string) error {
	var queues []*consumequeue.Queue
	for _, q := range s.queues.All() {
		if q.Topic() == topic && q.Exists() {
			queues = append(queues, q)
		}
	}
	return s.deleteQueues(ctx, queues, topic)
}

// DeleteQueue deletes one queue: see [Store.DeleteTopic].
func (s *Store) DeleteQueue(ctx context.Context, topic string, id int32) error {
	var queues []*consumequeue.Queue
	if q := s.queues.Get(topic, id); q != nil && q.Exists() {
		queues = append(queues, q)
	}
	return s.deleteQueues(ctx, queues, fmt.Sprintf("%s/%d", topic, id))
}

// deleteQueues deletes queues. what describes them in errors.
func (s *Store) deleteQueues(ctx context.Context, queues []*consumequeue.Queue, what string) error {
	list, pos, err := s.beginDeletion(ctx, queues, what)
	if err != nil {
		return err
	}
	for _, one := range list {
		s.options.Events.Deleted(one)
	}
	// Earlier messages are dispatched first. The high watermark may have to rise before, so no lock is held.
	if err := s.appender.Commit(ctx, pos); err != nil {
		return s.explained(err)
	}
	if err := s.dispatch.untilDeleted(ctx, pos); err != nil {
		return err
	}
	return s.whileOpen(func() error {
		for _, q := range queues { // remove the files
			if _, _, err := q.Flush(0, nil); err != nil {
				return fmt.Errorf("delete %s: %w", what, err)
			}
		}
		return nil
	})
}

// beginDeletion writes the tombstones of queues, and returns them with their position.
func (s *Store) beginDeletion(ctx context.Context, queues []*consumequeue.Queue, what string) (list []Deletion, pos int64, err error) {
	if err := s.enter(); err != nil {
		return nil, 0, err
	}
	defer s.leave()
	if err := s.appender.Failed(); err != nil {
		return nil, 0, err // before anything changes
	}
	if len(queues) == 0 {
		return nil, 0, fmt.Errorf("%w: %s", ErrUnknownQueue, what)
	}
	for _, q := range queues {
		if _, err := s.writable(ctx, q.Topic(), q.ID()); err != nil {
			return nil, 0, err
		}
	}
	if s.Role() != getmessage.Master {
		return nil, 0, fmt.Errorf("delete %s: %w: only the master deletes", what, ErrRole)
	}
	return s.endGenerations(queues)
}

// endGenerations resets the numbering of queues at one position of the log.
func (s *Store) endGenerations(queues []*consumequeue.Queue) (list []Deletion, pos int64, err error) {
	s.appender.Lock()
	defer s.appender.Unlock()
	pos = s.appender.End()
	for _, q := range queues {
		list = append(list, Deletion{Topic: q.Topic(), QueueID: q.ID(), Position: pos})
	}
	if err := s.deleted.add(s.paths.Deleted(), list, s.log.Min()); err != nil {
		return nil, 0, fmt.Errorf("delete queues: %w", err)
	}
	for _, q := range queues {
		q.SetNext(0)
	}
	s.dispatch.deleteAt(pos, queues)
	return list, pos, nil
}
