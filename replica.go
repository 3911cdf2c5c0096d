package warmlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/commitlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/store/dispatch"
	"github.com/warmlog/warmlog/internal/store/health"
)

// Replica is a store with the methods that package replication uses: access to the raw log, its ends and
// truncation.
type Replica struct{ *Store }

// Replica returns the replication interface of the store.
func (s *Store) Replica() Replica { return Replica{s} }

// Role returns the current role.
func (s *Store) Role() getmessage.Role { return s.reader.Role() }

// SetRole changes the role. It first waits until all appended messages are on disk. A slave that becomes a
// master removes a batch of which it has only a part. It shows the rest of its log, whatever
// [Replica.SetVisibleLimit] was, and continues the numbering of its queues.
func (s *Store) SetRole(ctx context.Context, role getmessage.Role) error {
	if role != getmessage.Master && role != getmessage.Slave {
		return fmt.Errorf("invalid role %d", role)
	}
	return s.setRole(ctx, role, math.MaxInt64)
}

// lead is [parts.Parts.Lead].
func (s *Store) lead(ctx context.Context, limit int64) error {
	return s.setRole(ctx, getmessage.Master, limit)
}

// setRole changes the role. A new master shows its log up to a physical offset.
func (s *Store) setRole(ctx context.Context, role getmessage.Role, limit int64) error {
	err := s.whileAlone(func() error { return s.changeRole(ctx, role, limit) })
	if err == nil && role == getmessage.Master {
		s.probeSpace(ctx) // a master needs more space than a slave
	}
	return err
}

// changeRole is setRole for a caller that has shut the gate.
func (s *Store) changeRole(ctx context.Context, role getmessage.Role, limit int64) error {
	if role == s.Role() {
		return nil
	}
	if err := s.appender.Commit(ctx, s.appender.End()); err != nil {
		return err
	}
	if role == getmessage.Master {
		if err := s.promote(ctx, limit); err != nil {
			return err
		}
		s.retention.NoteLead()
	}
	s.dispatch.SetForeign(role == getmessage.Slave)
	s.reader.SetRole(role)
	s.fetched.Reset()
	s.roleChanges.Add(1)
	s.waiters.WakeAll(getmessage.Changed)
	return nil
}

// promote prepares the log and the queues of a slave for appends. The caller has shut the gate.
func (s *Store) promote(ctx context.Context, limit int64) error {
	if s.appender.Whole() < s.appender.End() {
		x := s.checkpoints.Exclusive()
		err := s.dropOpenBatch(ctx, x)
		x.Release()
		if err != nil {
			return err
		}
	}
	if err := s.setVisibleLimit(limit); err != nil {
		return err
	}
	s.inherited.Store(s.appender.End())
	if s.window != nil {
		s.window.Truncate(s.appender.End())
	}
	return s.dispatch.Promote(ctx)
}

// SetSegmentSize sets the segment size of an empty slave to that of its master. It fails if the log has
// segments of another size, or if [Options].SegmentSize differs.
func (r Replica) SetSegmentSize(n int64) error {
	s := r.Store
	if n == s.SegmentSize() {
		return nil
	}
	if want := s.options.SegmentSize; want != 0 {
		return fmt.Errorf("segments of %d bytes, opened with %d: %w", n, want, layout.ErrFileSize)
	}
	x, err := s.holdFollower()
	if err != nil {
		return fmt.Errorf("segments of %d bytes: %w", n, err)
	}
	defer s.releaseFollower(x)
	if err := s.retention.Limits().CheckSegmentSize(n); err != nil {
		return err
	}
	return s.appender.SetSegmentSize(n)
}

// AppendRaw appends a part of a master's log to a slave's: whole records and blanks that continue the log at
// a physical offset. An empty log can begin at any segment. AppendRaw returns once the bytes have the store's
// durability. Readers see them up to [Replica.SetVisibleLimit], and a batch once it is complete.
//
// Invalid bytes are refused as a whole, with [ErrDiscontinuous] or [ErrCorrupt] and their physical offset.
// After [ErrNoSpace] a part may be in the log: see [Stats].Written. Only one goroutine may call AppendRaw at
// a time.
func (r Replica) AppendRaw(ctx context.Context, off int64, b []byte) error {
	s := r.Store
	if ctx.Err() != nil { // see admitContext; a slave waits for no other store
		ctx = context.WithoutCancel(ctx)
	}
	if err := s.appendRaw(off, b); err != nil {
		return err
	}
	return s.commit(ctx, off+int64(len(b)), StoreDefault)
}

func (s *Store) appendRaw(off int64, b []byte) error {
	if err := s.tryAppendRaw(off, b); err != nil {
		return fmt.Errorf("append %d raw bytes: %w", len(b), err)
	}
	return nil
}

func (s *Store) tryAppendRaw(off int64, b []byte) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.leave()
	if s.Role() != getmessage.Slave {
		return fmt.Errorf("%w: the store is the master", ErrRole)
	}
	if err := s.admitRaw(b); err != nil {
		return err
	}
	before, wasEmpty := s.appender.End(), len(s.log.Segments()) == 0
	var err error
	if wasEmpty {
		err = s.beginLog(off, func() error { return s.appender.AppendRaw(off, b) })
	} else {
		err = s.putRaw(off, b)
	}
	if end := s.appender.End(); end != before && end > off { // also a part, before an error
		copied := b[:min(end-off, int64(len(b)))]
		s.dispatch.ExpectDeletions(copied)
		if s.window != nil {
			now := s.Now().UnixMilli()
			if wasEmpty && off > 0 {
				s.window.BeginLate(off, b, now)
			}
			s.window.Copied(off, copied, now)
		}
	}
	s.health.RecordAppend(int64(len(b)), err)
	return mapfile.Explained(err)
}

// ReadRaw reads up to len(b) bytes of one segment, including records above the high watermark. The bytes may
// end within a record. It returns 0 at the end of the log: see [Replica.Await]. It fails with [ErrGone] below
// the log, and with [ErrBeyond] above it.
//
// Pages that it reads from disk do not stay in the page cache. Blocks of 256 KiB or more are fastest.
func (r Replica) ReadRaw(off int64, b []byte) (n int, err error) {
	s := r.Store
	if err := s.reach(off); err != nil {
		return 0, err
	}
	if !s.readOnly {
		n, err = s.appender.ReadRaw(off, b)
	} else if off != s.log.Max() {
		n, err = s.log.ReadCold(b, off)
	}
	return n, s.explained(err)
}

// Flush waits until the log is on disk up to a physical offset, or up to its end.
func (r Replica) Flush(ctx context.Context, to int64) error {
	s := r.Store
	if s.readOnly {
		return ErrReadOnly
	}
	return s.commit(ctx, to, Flushed)
}

// SetVisibleLimit sets the high watermark: readers see the batches that end at or below this physical offset, also
// in read-only stores. Records that were visible stay so. The default, math.MaxInt64, is no limit.
//
// A follower keeps its watermark when it is reopened, until it gets another one or becomes the master. After
// a power cut it can be that of the last checkpoint.
func (r Replica) SetVisibleLimit(off int64) error {
	return r.whileEntered(func() error { return r.setVisibleLimit(off) })
}

func (s *Store) setVisibleLimit(off int64) error {
	// First, so that readers see the same after a kill.
	err := s.state.SetWatermark(max(off, s.log.Max()))
	s.appender.SetLimit(off)
	return err
}

// IgnoreWatermark makes a read-only store show the records above the high watermark of its writer, too, for tools that
// examine a log. Those records can still be truncated or lost. It does nothing in a writable store.
func (r Replica) IgnoreWatermark(ctx context.Context) error {
	if !r.readOnly {
		return nil
	}
	return r.dispatch.IgnoreWatermark(ctx)
}

// initialWatermark returns the high watermark with which the log is opened.
func (s *Store) initialWatermark() int64 {
	if s.Role() == getmessage.Master {
		return math.MaxInt64
	}
	return s.state.SlaveWatermark()
}

// replicas are the callbacks for other stores with the same log. An append uses the same ones from its
// beginning to its end.
type replicas struct {
	admit func() error
	held  func(ctx context.Context, end int64) (int, error)
	// areNeeded reports whether held would wait for the next record. It is nil for the callbacks of a user.
	areNeeded func() bool
	stall     atomic.Pointer[stall]
	// pastFullSlave is the end of the last write that was admitted despite a full slave: see retryWithInput.
	pastFullSlave atomic.Int64
}

// waits reports whether appends wait for other stores. r may be nil.
func (r *replicas) waits() bool { return r != nil && r.held != nil }

// SetReplicas makes appends depend on other stores with the same log. admit is called before anything is
// written, and can refuse the append. held waits until enough stores have the log up to a physical offset,
// and returns their number. If it fails, Append returns the error and the place of the message. Append calls
// held after the local sync, AppendAsync in parallel with it and again after it. A nil held waits for no store,
// a nil admit ends the dependence. Both are called concurrently.
func (r Replica) SetReplicas(admit func() error, held func(ctx context.Context, end int64) (int, error)) {
	if admit == nil {
		r.replicas.Store(nil)
		return
	}
	r.replicas.Store(&replicas{admit: admit, held: held})
}

// Writable returns why the store cannot append messages now, or nil: it has failed, its disk is full, the
// rest of the disk is set aside for accepted work, the log cannot create its next segment, or checkpoints are blocked.
func (r Replica) Writable() error {
	if r.readOnly {
		return ErrReadOnly
	}
	if r.health.LacksSpace() || r.health.IsSet(health.NoSpace, string(r.paths)) { // the second is that of the ledger
		return ErrNoSpace
	}
	return cmp.Or(r.health.CheckWritable(), r.health.LogBlocked())
}

// Ends returns the offsets of the log. It is cheaper than [Store.Stats]. A read-only store first looks for
// new records of the writer.
func (r Replica) Ends() commitlog.Ends {
	s := r.Store
	var followed error
	if s.readOnly {
		followed = s.dispatch.Refresh(context.Background())
	}
	e := commitlog.Ends{Min: s.log.Min(), Deletions: s.tombstones.Changes()}
	if !s.readOnly {
		e.Failed = s.health.Failure()
		e.Time, e.Durable, e.Visible = s.dispatch.LastTime(), s.appender.Durable(), s.log.Max()
		e.Whole = s.appender.Whole()
		// Last, because it is the highest, and so that earlier deletions are counted.
		e.Written = s.appender.Written()
		e.Deletions = s.tombstones.Changes()
	} else {
		e.Written, e.Failed = s.log.Max(), followed
		e.Visible, e.Durable, e.Whole = e.Written, e.Written, e.Written
	}
	e.Min, e.Durable, e.Visible = min(e.Min, e.Written), min(e.Durable, e.Written), min(e.Visible, e.Written)
	e.Whole = min(e.Whole, e.Written)
	return e
}

// QueueOffset returns the offset that a queue has at a physical offset: that of its first message there or above, or its
// end. It fails with [ErrBeyond] if the log is not dispatched up to there, and with [ErrUnknownQueue] like
// [Store.QueueBounds].
func (r Replica) QueueOffset(ctx context.Context, topic string, id int32, physical int64) (int64, error) {
	q, err := r.queue(ctx, topic, id)
	if to := r.dispatch.Offset(); physical > to && (err == nil || errors.Is(err, ErrUnknownQueue)) {
		return 0, fmt.Errorf("%w: the log is dispatched up to %d", ErrBeyond, to)
	}
	if err != nil {
		return 0, err
	}
	off, err := q.NumberAt(physical)
	return off, r.explained(err)
}

// Await waits until ready returns true. It calls ready at once, and after each change of [Replica.Ends]. It
// fails if ctx ends or the store is closed.
func (r Replica) Await(ctx context.Context, ready func() bool) error {
	s := r.Store
	if s.readOnly {
		return s.awaitWriter(ctx, ready)
	}
	done := false
	err := s.appender.Wait(ctx, func() bool {
		done = ready()
		return done || s.closed.Load()
	})
	if err == nil && !done {
		err = ErrClosed
	}
	return err
}

// awaitWriter is Await for a read-only store.
func (s *Store) awaitWriter(ctx context.Context, ready func() bool) error {
	look := time.NewTicker(dispatch.FollowInterval)
	defer look.Stop()
	for {
		if err := s.refresh(ctx); err != nil {
			return err
		}
		if ready() {
			return nil
		}
		select {
		case <-look.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Term returns a positive number that grows with each change of the role. A master's log is not truncated within a term.
func (r Replica) Term() int64 { return r.roleChanges.Load() + 1 }
