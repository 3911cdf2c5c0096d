package warmlog

import (
	"context"
	"fmt"
	"iter"

	"github.com/warmlog/warmlog/commitlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/keyindex"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/pagecache"
)

// ErrDamaged is the same error as [ErrCorrupt].
//
// Deprecated: Use [ErrCorrupt].
var ErrDamaged = ErrCorrupt

// moveDeprecated moves the deprecated fields to their successors. A second call changes nothing.
func (o *Options) moveDeprecated() error {
	moveCallback(&o.Events.Progress, &o.Progress)
	moveCallback(&o.Events.Closing, &o.Closing)
	moveCallback(&o.Events.Failed, &o.Failed)
	moveCallback(&o.Events.Expiring, &o.Expiring)
	moveCallback(&o.Events.Expired, &o.Expired)
	moveCallback(&o.Events.Deleted, &o.Deleted)

	index := keyindex.Layout(o.Index)
	if o.IndexEntries != 0 || index == (keyindex.Layout{}) {
		return nil
	}
	if index.Slots < 1 || index.Entries < 2 || index.Entries > keyindex.MaxEntries {
		return fmt.Errorf("Options.Index is %+v, must have a slot and 2 to %d entries", index, keyindex.MaxEntries)
	}
	o.IndexEntries = (int(index.Entries) + 3) / 4 * 4
	return nil
}

// moveCallback makes *to call *from as well, and clears *from. Neither replaces the other, because a library may add
// its own events to the options of a caller that sets the deprecated ones.
func moveCallback[T any](to, from *func(T)) {
	first, second := *to, *from
	*from = nil
	switch {
	case first == nil:
		*to = second
	case second != nil:
		*to = func(event T) {
			first(event)
			second(event)
		}
	}
}

// fillDeprecated sets the deprecated field from its successor.
func (r *KeyResult) fillDeprecated() { r.Damaged = r.Corrupt }

// Damaged returns the corrupt parts that Open skipped.
//
// Deprecated: Use [Store.Corruptions].
func (s *Store) Damaged() []*message.CorruptionError { return s.Corruptions() }

// Dispatched waits until the queues have every message of the visible log.
//
// Deprecated: Use [Store.Dispatch]. Pulls need neither.
func (s *Store) Dispatched(ctx context.Context) error { return s.Dispatch(ctx) }

// Residency returns the prober that reports which pages of the store are resident.
//
// Deprecated: Use [Store.Prober].
func (s *Store) Residency() *pagecache.Prober { return s.Prober() }

// Wait returns when a pull that found nothing yet should be repeated. The error is that of ctx, or [ErrClosed].
//
// Deprecated: Use [Store.Pull], which waits and reads, or [Store.Register].
func (s *Store) Wait(ctx context.Context, req *getmessage.Request) (getmessage.Woken, error) {
	woken, err := s.waiters.Wait(ctx, req)
	if err == nil && woken.Cause == getmessage.Closed {
		err = ErrClosed
	}
	return woken, err
}

// AppendRaw appends a part of a master's log to a slave's.
//
// Deprecated: Use [Replica.AppendRaw].
func (s *Store) AppendRaw(ctx context.Context, off int64, b []byte) error {
	return s.Replica().AppendRaw(ctx, off, b)
}

// ApplyDeletions adds the tombstones of a master to a slave.
//
// Deprecated: Use [Replica.ApplyDeletions].
func (s *Store) ApplyDeletions(list []Deletion) error { return s.Replica().ApplyDeletions(list) }

// Await waits until ready returns true. It calls ready at once, and after each change of the log's ends. In a
// read-only store it fails with [ErrReadOnly].
//
// Deprecated: Use [Replica.Await], which also waits in a read-only store.
func (s *Store) Await(ctx context.Context, ready func() bool) error {
	if s.readOnly {
		return ErrReadOnly
	}
	return s.Replica().Await(ctx, ready)
}

// Ends returns the offsets of the log.
//
// Deprecated: Use [Replica.Ends].
func (s *Store) Ends() commitlog.Ends { return s.Replica().Ends() }

// Flush waits until the log is on disk up to a physical offset, or up to its end.
//
// Deprecated: Use [Replica.Flush].
func (s *Store) Flush(ctx context.Context, to int64) error { return s.Replica().Flush(ctx, to) }

// ReadRaw reads up to len(b) bytes of one segment, including records above the high watermark.
//
// Deprecated: Use [Replica.ReadRaw].
func (s *Store) ReadRaw(off int64, b []byte) (int, error) { return s.Replica().ReadRaw(off, b) }

// SetReplicas makes appends depend on other stores with the same log.
//
// Deprecated: Use [Replica.SetReplicas].
func (s *Store) SetReplicas(admit func() error, held func(ctx context.Context, end int64) (int, error)) {
	s.Replica().SetReplicas(admit, held)
}

// SetSegmentSize sets the segment size of an empty slave to that of its master.
//
// Deprecated: Use [Replica.SetSegmentSize].
func (s *Store) SetSegmentSize(n int64) error { return s.Replica().SetSegmentSize(n) }

// SetVisibleLimit sets the high watermark.
//
// Deprecated: Use [Replica.SetVisibleLimit].
func (s *Store) SetVisibleLimit(off int64) error { return s.Replica().SetVisibleLimit(off) }

// StartOver deletes the whole log of a follower, with queues and index.
//
// Deprecated: Use [Replica.StartOver].
func (s *Store) StartOver(ctx context.Context) error { return s.Replica().StartOver(ctx) }

// Truncate moves the records of a follower after a physical offset to quarantine.
//
// Deprecated: Use [Replica.Truncate].
func (s *Store) Truncate(ctx context.Context, off int64) error { return s.Replica().Truncate(ctx, off) }

// AppendWith is [Store.Append] with a durability for this message.
//
// Deprecated: Use [Store.Put] with [PutOptions].Durability.
func (s *Store) AppendWith(ctx context.Context, m *message.Message, d Durability) (Appended, error) {
	return s.appendOne(ctx, m, d)
}

// AppendAll is [Store.Put] with a durability as its only option.
//
// Deprecated: Use [Store.Put].
func (s *Store) AppendAll(ctx context.Context, ms []*message.Message, d Durability) ([]Appended, error) {
	return s.Put(ctx, PutOptions{Durability: d}, ms...)
}

// Follow is [Store.FollowFrom] from a queue offset on. 0 is the oldest message that the queue still has.
//
// Deprecated: Use [Store.FollowFrom], with the zero Position or with [PositionAt].
func (s *Store) Follow(ctx context.Context, topic string, queue int32, from int64) iter.Seq2[Item, error] {
	return s.FollowFrom(ctx, topic, queue, PositionAt(from))
}

// FollowLog is [Store.FollowLogFrom] from a physical offset on. 0 is the oldest record.
//
// Deprecated: Use [Store.FollowLogFrom], with the zero Position or with [PositionAt].
func (s *Store) FollowLog(ctx context.Context, from int64) iter.Seq2[Item, error] {
	return s.FollowLogFrom(ctx, PositionAt(from))
}

// SubmitAs is [Replica.Submit] with a class of writes, whose type is internal.
//
// Deprecated: Use [Replica.Submit].
func (r Replica) SubmitAs(
	ctx context.Context, class work.Class, term int64, p Priority, ms ...*message.Message,
) (at []Appended, wait func(context.Context, work.Class) error, err error) {
	return r.submitAs(ctx, class, term, p, ms...)
}

// SubmitDeletion is [Store.DeleteTopic] in two steps. The type of its argument is internal.
//
// Deprecated: Use [Store.DeleteTopic].
func (r Replica) SubmitDeletion(
	ctx context.Context, d work.Deletion,
) (end int64, wait func(context.Context) error, err error) {
	return privateStore{r.Store}.SubmitDeletion(ctx, d)
}
