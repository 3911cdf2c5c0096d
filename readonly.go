package warmlog

import (
	"bytes"
	"context"
	"errors"
	"os"
	"time"

	"github.com/warmlog/warmlog/commitlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/layout"
	"github.com/warmlog/warmlog/internal/mapfile"
	"github.com/warmlog/warmlog/message"
)

// refresh dispatches the visible log, so that a reader finds every message whose append has returned.
func (s *Store) refresh(ctx context.Context) error {
	if s.readOnly {
		return s.follow(ctx)
	}
	s.dispatch.catchUp()
	return nil
}

// relist is the interval at which a read-only store lists the segments.
const relist = time.Second

// follow dispatches the records that another process has written. If another goroutine is doing that, it
// returns at once.
func (s *Store) follow(ctx context.Context) error {
	d := s.dispatch
	if !d.mu.TryLock() {
		return nil
	}
	defer d.mu.Unlock()
	return s.followLocked(ctx)
}

// synchronize waits for a truncation that is under way. A read-only store also looks for all changes of the writer.
// Readers call it before they report that a position is wrong.
func (s *Store) synchronize(ctx context.Context) {
	s.dispatch.mu.Lock()
	defer s.dispatch.mu.Unlock()
	if s.readOnly {
		s.listed = time.Time{}
		_ = s.followLocked(ctx) // the next read returns the error
	}
}

// followLocked is follow with dispatcher.mu held.
func (s *Store) followLocked(ctx context.Context) error {
	d := s.dispatch
	if s.closed.Load() {
		return ErrClosed
	}
	var complete int64
	if now := time.Now(); now.Sub(s.listed) >= relist || s.log.Max() == s.log.Limit() {
		s.listed = now
		if err := s.log.Refresh(); err != nil {
			return err
		}
		if err := s.followTruncation(); err != nil {
			return err
		}
		if err := s.followDeletions(); err != nil {
			return err
		}
		complete = s.completeOffset()
	}
	from := s.log.Max()
	if from > d.pos.Load() {
		d.passed = from
	}
	scan := s.log.Scan(from, s.log.Limit(), true)
	defer scan.Close()
	skipped := false
	next := func() bool {
		for !scan.Next() {
			if !s.skipCorruption(scan, complete) {
				return false
			}
			skipped = true
		}
		return true
	}
	for n := 0; next(); n++ {
		if s.unfinished(scan) {
			scan.Skip(scan.Pos())
			break
		}
		if n == 0 { // tombstones are on disk before the records after them
			if err := s.followDeletions(); err != nil {
				return err
			}
		}
		for pos, ok := d.nextDeletion(); ok && pos <= scan.Pos(); pos, ok = d.nextDeletion() {
			d.flush()
			d.deleteQueues()
		}
		if err := d.record(scan.View(), scan.Pos()); err != nil {
			return err
		}
		// The log first: no entry may point beyond its end.
		s.log.SetMax(scan.Offset())
		if d.batch.count >= maxBatch {
			d.flush()
			if ctx.Err() != nil {
				break
			}
		}
	}
	d.flush()
	if skipped {
		d.pos.Store(s.log.Max()) // a rebuild reads the log up to here
		defer s.waiters.WakeAll(getmessage.Changed)
		if err := d.resolveDoubts(ctx, false); err != nil {
			return err
		}
	}
	d.rebuildGaps(ctx)
	// The scan ended at the tail, or at an incomplete record.
	s.log.SetMax(max(scan.Offset(), s.log.Max()))
	d.pos.Store(s.log.Max())
	return nil
}

// completeOffset returns a physical offset below which the writing process has no write under way.
func (s *Store) completeOffset() (off int64) {
	if state, err := layout.ReadState(s.paths.State()); err == nil && !state.Truncating {
		off = state.Durable
	}
	if s.log.Limit()-s.log.Max() > s.log.SegmentSize() {
		if last := s.log.LastStarted(); last != nil {
			off = max(off, last.Base)
		}
	}
	return off
}

// skipCorruption moves a scan past corrupt bytes below the result of completeOffset, and reports whether it did.
// Otherwise a reader would wait forever for the writer to complete them.
func (s *Store) skipCorruption(scan *commitlog.Scanner, complete int64) bool {
	at := scan.Offset()
	if at >= complete || !errors.Is(scan.Err(), ErrCorrupt) || s.logMissing != nil {
		return false
	}
	// Only a valid record or blank after them proves that the log continues.
	for size := s.log.SegmentSize(); !scan.Resync(nil); {
		next := scan.Offset() - scan.Offset()%size + size
		if next > complete || next >= s.log.Limit() {
			scan.Skip(at)
			return false
		}
		if scan.Skip(next); scan.Next() {
			scan.Skip(next)
			break
		}
	}
	return true
}

// followTruncation removes what another process has truncated. A restarted writer can also have replaced
// files with the same records.
func (s *Store) followTruncation() error {
	d, from := s.dispatch, s.log.Replaced()
	if from >= s.log.Max() {
		return nil
	}
	v, _, err := s.log.ReadRecord(d.last.Load(), 0, nil)
	if err == nil && v.StoreTimestamp() == d.newest.Load() {
		return nil
	}
	for _, q := range s.queues.All() {
		if _, err := q.Truncate(from); err != nil {
			return err
		}
	}
	s.log.SetMax(from)
	d.back(from)
	s.waiters.WakeAll(getmessage.Changed)
	return nil
}

// followDeletions deletes the queues that another process has deleted.
func (s *Store) followDeletions() error {
	content, err := os.ReadFile(s.paths.Deleted()) // inode, size and time can be the same after a change
	if err != nil || bytes.Equal(content, s.deletedFile) {
		return nil
	}
	known := s.deleted.positions()
	if err := s.deleted.load(s.paths.Deleted()); err != nil {
		return err
	}
	s.deletedFile = content
	for _, one := range s.deleted.list() {
		q := s.queues.Get(one.Topic, one.QueueID)
		if at, ok := known[queueOf(one)]; q != nil && (!ok || at != one.Position) {
			s.dispatch.deleteAt(one.Position, []*consumequeue.Queue{q})
		}
	}
	for pos, ok := s.dispatch.nextDeletion(); ok && pos <= s.log.Max(); pos, ok = s.dispatch.nextDeletion() {
		s.dispatch.deleteQueues()
	}
	return nil
}

// queueLog implements [consumequeue.Log].
type queueLog struct{ s *Store }

func (l queueLog) Min() int64        { return l.s.log.Min() }
func (l queueLog) Dispatched() int64 { return l.s.dispatch.pos.Load() }

func (l queueLog) Holds(topic string, id int32, off int64, e consumequeue.Entry) bool {
	v, _, err := l.s.log.ReadRecord(e.Offset, e.Size, nil)
	return err == nil && v.Is(topic, id, off) && !l.s.deleted.covers([]byte(topic), id, e.Offset)
}

func (l queueLog) Scan(ctx context.Context, topic string, id int32, from, to int64, found func(int64, consumequeue.Entry) error) error {
	s := l.s
	if from = max(from, s.log.Min()); from >= to {
		return nil
	}
	s.options.Logger.Info("reading the log for a queue", "topic", topic, "queue", id, "from", from, "to", to)
	return s.records.Read(ctx, from, to, func(v *message.View, pos int64) error {
		if s.closed.Load() { // Close waits for appends and for dispatch
			return ErrClosed
		}
		for p := range v.Places() {
			if p.QueueID == id && string(p.Topic) == topic && !s.deleted.covers(p.Topic, id, pos) {
				if err := found(p.Offset, s.entryOf(v, pos)); err != nil {
					return err
				}
			}
		}
		return nil
	}, func(d *message.CorruptionError, _, _ int64) error {
		if errors.Is(d, mapfile.ErrFault) {
			return d // the file is unreadable, so its records are unknown
		}
		return nil
	})
}

// outOfService stops the use of a file whose mapping faulted. It returns true if the pull should be repeated:
// queue entries are rebuilt from the log, and records before a bad segment can be returned.
func (s *Store) outOfService(err error, q *consumequeue.Queue) (again bool) {
	var corruption *message.CorruptionError
	if !errors.Is(err, mapfile.ErrFault) || !errors.As(err, &corruption) {
		return false
	}
	s.options.Logger.Error("file out of service", "file", corruption.File, "offset", corruption.Offset)
	return s.log.Quarantine(corruption) || q.Quarantine(corruption)
}

// followInterval is the interval at which a read-only store polls for new messages while there are
// waiters. It reads a few bytes each time, and the directory once a second.
const followInterval = 50 * time.Millisecond

// followForWaiters follows the log while there are waiters, until ctx ends.
func (s *Store) followForWaiters(ctx context.Context) {
	for {
		select {
		case <-s.waited:
		case <-ctx.Done():
			return
		}
		for s.waiters.Len() > 0 {
			select {
			case <-time.After(followInterval):
			case <-ctx.Done():
				return
			}
			if err := s.follow(ctx); errors.Is(err, ErrClosed) {
				return
			} else if err != nil {
				s.waiters.WakeAll(getmessage.Changed)
			}
		}
	}
}
