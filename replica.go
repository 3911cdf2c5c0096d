package warmlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/store/acks"
	"github.com/warmlog/warmlog/internal/store/dispatch"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// Replica is a store as a member of a replication group.
type Replica struct{ store *Store }

// Replica returns the store as a member of a replication group.
func (s *Store) Replica() Replica { return Replica{s} }

// Term returns a positive number that grows with each change of the role. A master's log is not truncated within a
// term, so a program that caches what it has appended drops that cache when the term changes.
func (r Replica) Term() int64 { return r.store.term() }

func (s *Store) term() int64 { return s.roleChanges.Load() + 1 }

// Role returns the current role.
func (s *Store) Role() getmessage.Role { return s.reader.Role() }

// SetRole changes the role. It first waits until all appended messages are on disk. A slave that becomes a
// master removes a batch of which it has only a part. It shows the rest of its log, whatever its high watermark
// was, and continues the numbering of its queues.
func (s *Store) SetRole(ctx context.Context, role getmessage.Role) error {
	if role != getmessage.Master && role != getmessage.Slave {
		return fmt.Errorf("invalid role %d", role)
	}
	return s.setRole(ctx, role, math.MaxInt64)
}

// Lead implements [parts.Appends].
func (s inner) Lead(ctx context.Context, limit int64) error {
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

// ReadRaw implements [parts.Reads].
func (s inner) ReadRaw(off int64, b []byte) (n int, err error) {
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

// Flush implements [parts.Appends].
func (s inner) Flush(ctx context.Context, to int64) error {
	if s.readOnly {
		return ErrReadOnly
	}
	return s.commit(ctx, to, Flushed)
}

// SetVisibleLimit implements [parts.Follower].
func (s inner) SetVisibleLimit(off int64) error {
	return s.whileEntered(func() error { return s.setVisibleLimit(off) })
}

func (s *Store) setVisibleLimit(off int64) error {
	// First, so that readers see the same after a kill.
	err := s.state.SetWatermark(max(off, s.log.Max()))
	s.appender.SetLimit(off)
	return err
}

// IgnoreWatermark implements [parts.Reads].
func (s inner) IgnoreWatermark(ctx context.Context) error {
	if !s.readOnly {
		return nil
	}
	return s.dispatch.IgnoreWatermark(ctx)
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
	admit  func() error
	held   func(ctx context.Context, end int64) (int, error)
	master parts.Master // may be nil
	stall  atomic.Pointer[stall]
	// pastFullSlave is the end of the last write that was admitted despite a full slave: see retryWithInput.
	pastFullSlave atomic.Int64
}

// waits reports whether appends wait for other stores. r may be nil.
func (r *replicas) waits() bool { return r != nil && r.held != nil }

// commits reports whether held also syncs the log. r may be nil.
func (r *replicas) commits() bool { return r.waits() && r.master != nil && r.master.Commits() }

// ask is [parts.Master.AskReplicas]. Without replicas, no other store can be the master. r may be nil.
func (r *replicas) ask() (wait func(context.Context) error) {
	if !r.waits() || r.master == nil {
		return func(context.Context) error { return nil }
	}
	return r.master.AskReplicas()
}

// awaited returns the replicas for an asynchronous append, or nil if it waits for none. r may be nil.
func (r *replicas) awaited() acks.Replicas {
	if !r.waits() {
		return nil
	}
	return r
}

// Held implements [acks.Replicas].
func (r *replicas) Held(ctx context.Context, end int64) (int, error) { return r.held(ctx, end) }

// SetReplicas implements [parts.Appends].
func (s inner) SetReplicas(admit func() error, held func(context.Context, int64) (int, error), master parts.Master) {
	if admit == nil {
		s.replicas.Store(nil)
		return
	}
	s.replicas.Store(&replicas{admit: admit, held: held, master: master})
}

// Writable implements [parts.Appends].
func (s inner) Writable() error {
	if s.readOnly {
		return ErrReadOnly
	}
	if s.health.LacksSpace() || s.health.IsSet(health.NoSpace, string(s.paths)) { // the second is that of the ledger
		return ErrNoSpace
	}
	return cmp.Or(s.health.CheckWritable(), s.health.LogBlocked())
}

// Ends implements [parts.Reads].
func (s inner) Ends() commitlog.Ends {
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

// QueueOffset implements [parts.Reads].
func (s inner) QueueOffset(ctx context.Context, topic string, id int32, physical int64) (int64, error) {
	q, err := s.queue(ctx, topic, id)
	if to := s.dispatch.Offset(); physical > to && (err == nil || errors.Is(err, ErrUnknownQueue)) {
		return 0, fmt.Errorf("%w: the log is dispatched up to %d", ErrBeyond, to)
	}
	if err != nil {
		return 0, err
	}
	off, err := q.NumberAt(physical)
	return off, s.explained(err)
}

// Await implements [parts.Reads].
func (s inner) Await(ctx context.Context, ready func() bool) error {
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

// Submit implements [parts.Appends].
func (s inner) Submit(
	ctx context.Context, class work.Class, term int64, ms ...*message.Message,
) (at []parts.Appended, wait func(context.Context, work.Class) error, err error) {
	if len(ms) == 0 {
		return nil, nil, fmt.Errorf("%w: no messages", ErrInvalid)
	}
	at, written, err := s.submitInTerm(ctx, admission{class: class}, term, ms)
	if err != nil {
		return nil, nil, err
	}
	return at, func(ctx context.Context, waiter work.Class) error {
		if err := s.checkTerm(term); err != nil { // the replicas of an earlier term would only report their end
			return err
		}
		return cmp.Or(s.awaitSubmitted(ctx, waiter, written), s.checkTerm(term))
	}, nil
}

// checkTerm returns ErrRole unless a term lasts.
func (s *Store) checkTerm(term int64) error {
	if s.term() != term {
		return fmt.Errorf("%w: the role has changed", ErrRole)
	}
	return nil
}

// submitInTerm is the first step of Submit.
func (s *Store) submitInTerm(
	ctx context.Context, a admission, term int64, ms []*message.Message,
) (at []parts.Appended, _ submitted, err error) {
	b := batches.Get().(*appendBatch)
	defer b.giveBack()
	b.admission = a
	b.submitted, b.call = true, a.class.Call
	err = s.whileEntered(func() error {
		if err := s.checkTerm(term); err != nil {
			return err
		}
		if err := s.write(ctx, b, ms...); err != nil {
			return err
		}
		return s.ensureSync(a.class.Origin, b.end, b.replicas)
	})
	if err != nil {
		return nil, submitted{}, err
	}
	for i := range ms {
		at = append(at, parts.Appended(b.result(i)))
	}
	return at, submitted{b.end, b.replicas, a.class.ReplicasOptional}, nil
}

// ensureSync has the log of a Flushed store synced up to a physical offset, because the caller of Submit need not wait.
//
// The loss of a repeatable write only repeats work, so its sync can wait for the next record. A sync that began now
// would delay that one. The write reaches the file at once, or a job that crashes the process would lose its receipt,
// and never become a dead letter.
func (s *Store) ensureSync(origin work.Origin, end int64, r *replicas) error {
	switch {
	case !s.flushes(StoreDefault):
	case origin == work.Repeatable:
		s.checkpoints.SyncLate()
		return s.appender.Write()
	case r.commits():
		r.master.BeginCommit()
	default:
		s.acks.Add(acks.Ack{End: end, Flush: true, Done: func(parts.Appended, error) {}})
	}
	return nil
}

// maxOptionalWait limits the wait for optional replicas. RocketMQ's clients give up on an acknowledgement after 3 s.
const maxOptionalWait = time.Second

// submitted is an append of Submit, as far as its wait needs it.
type submitted struct {
	end      int64 // physical offset after the last record
	replicas *replicas
	optional bool // see work.Class.ReplicasOptional
}

// awaitSubmitted waits until an append is durable, and for its replicas as the class of the waiter demands.
func (s *Store) awaitSubmitted(ctx context.Context, waiter work.Class, a submitted) error {
	r := a.replicas
	if r.waits() && waiter.ReplicasOptional {
		if err := s.awaitOptional(ctx, r, a.end); err != nil {
			return err
		}
		return s.commit(ctx, a.end, StoreDefault) // which that wait has included, unless the replicas lag
	}
	if r.waits() && a.optional && s.log.Max() < a.end {
		// The caller only depends on the write of another one. A timeout would suggest that it has written something.
		if err := r.admit(); err != nil {
			return cmp.Or(s.commit(ctx, a.end, StoreDefault), err)
		}
	}
	_, err := s.commitAll(ctx, a.end, r, StoreDefault)
	return err
}

// awaitOptional waits for replicas that keep up. It fails only if ctx ends, or if the store must not go on as a master.
func (s *Store) awaitOptional(ctx context.Context, r *replicas, end int64) error {
	term, visible := s.term(), s.log.Max()
	if visible >= end {
		return nil
	}
	if !errors.Is(r.admit(), parts.ErrTooFew) && !r.stall.Load().lasts(term, visible) {
		limited, cancel := context.WithTimeout(ctx, maxOptionalWait)
		defer cancel()
		_, err := r.held(limited, end)
		switch {
		case err == nil || ctx.Err() != nil:
			return err
		case errors.Is(err, context.DeadlineExceeded):
			r.stall.Store(&stall{term, end})
		case !errors.Is(r.admit(), parts.ErrTooFew):
			return err
		}
	}
	if err := r.admit(); !errors.Is(err, parts.ErrTooFew) {
		return err
	}
	return nil
}

// stall is the end of the last write that optional replicas have not confirmed in time. Later writes do not wait until
// they have: each would take maxOptionalWait.
type stall struct{ term, end int64 }

// lasts reports whether the high watermark is still below the stall, which may be nil.
func (p *stall) lasts(term, visible int64) bool { return p != nil && p.term == term && visible < p.end }

// ReplicasRefusal implements [parts.Appends].
func (s inner) ReplicasRefusal() error {
	if s.stopping.Load() {
		return ErrClosed
	}
	if r := s.replicas.Load(); r != nil {
		return r.admit()
	}
	return nil
}
