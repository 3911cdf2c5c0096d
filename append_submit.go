package warmlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// Priority selects the limits that [Replica.Submit] ignores.
type Priority uint8

const (
	// Ordinary appends are subject to all limits.
	Ordinary = Priority(work.New)
	// Urgent appends ignore Retention.RefuseAbove, and in JournalTopic also Options.MaxBody.
	Urgent = Priority(work.Urgent)
	// Compacting appends are like Urgent ones, and may use the space of [Replica.SetHeadroom].
	Compacting = Priority(work.Releasing)
)

// origin returns the row of package work that a priority names. An unknown priority counts as Urgent.
func (p Priority) origin() work.Origin {
	if p > Compacting {
		return work.Urgent
	}
	return work.Origin(p)
}

// Submit is [Store.Put] in two steps, for a caller that orders its appends with a lock. After an error other
// than [ErrFailed] nothing was written. wait waits for durability and replicas. Both fail with [ErrRole] in another
// term.
func (r Replica) Submit(ctx context.Context, term int64, p Priority, ms ...*message.Message) (at []Appended, wait func(context.Context) error, err error) {
	at, waitAs, err := r.submitAs(ctx, work.Class{}, term, p, ms...)
	if err != nil {
		return nil, nil, err
	}
	return at, func(ctx context.Context) error { return waitAs(ctx, work.Class{}) }, nil
}

// submitAs is [privateStore.Submit] with a priority, which applies only if the class has the origin work.New.
func (r Replica) submitAs(
	ctx context.Context, class work.Class, term int64, p Priority, ms ...*message.Message,
) (at []Appended, wait func(context.Context, work.Class) error, err error) {
	if len(ms) == 0 {
		return nil, nil, fmt.Errorf("%w: no messages", ErrInvalid)
	}
	if class.Origin == work.New {
		class.Origin = p.origin()
	}
	at, written, err := r.submitInTerm(ctx, admission{class: class}, term, ms)
	if err != nil {
		return nil, nil, err
	}
	return at, func(ctx context.Context, waiter work.Class) error {
		if err := r.checkTerm(term); err != nil { // the replicas of an earlier term would only report their end
			return err
		}
		return cmp.Or(r.awaitSubmitted(ctx, waiter, written), r.checkTerm(term))
	}, nil
}

// checkTerm returns ErrRole unless a term lasts.
func (s *Store) checkTerm(term int64) error {
	if s.Replica().Term() != term {
		return fmt.Errorf("%w: the role has changed", ErrRole)
	}
	return nil
}

// submitInTerm is the first step of [Replica.Submit].
func (s *Store) submitInTerm(
	ctx context.Context, a admission, term int64, ms []*message.Message,
) (at []Appended, _ submitted, err error) {
	b := batches.Get().(*appendBatch)
	defer b.giveBack()
	b.admission = a
	b.submitted = true
	err = s.whileEntered(func() error {
		if err := s.checkTerm(term); err != nil {
			return err
		}
		err := s.write(ctx, b, ms...)
		if err == nil && s.flushes(StoreDefault) { // the caller need not wait
			s.acks.add(s, ack{end: b.end, flush: true, done: func(Appended, error) {}})
		}
		return err
	})
	if err != nil {
		return nil, submitted{}, err
	}
	for i := range ms {
		at = append(at, b.result(i))
	}
	return at, submitted{b.end, b.replicas, a.class.ReplicasOptional}, nil
}

// maxOptionalWait limits the wait for optional replicas. RocketMQ's clients give up on an acknowledgement after 3 s.
const maxOptionalWait = time.Second

// submitted is an append of [Replica.Submit], as far as its wait needs it.
type submitted struct {
	end      int64 // physical offset after the last record
	replicas *replicas
	optional bool // see work.Class.ReplicasOptional
}

// awaitSubmitted waits until an append is durable, and for its replicas as the class of the waiter demands.
func (s *Store) awaitSubmitted(ctx context.Context, waiter work.Class, a submitted) error {
	r := a.replicas
	if err := s.commit(ctx, a.end, StoreDefault); err != nil || !r.waits() {
		return err
	}
	if waiter.ReplicasOptional {
		return s.awaitOptional(ctx, r, a.end)
	}
	if a.optional && s.log.Max() < a.end {
		// The caller only depends on the write of another one. A timeout would suggest that it has written something.
		if err := r.admit(); err != nil {
			return err
		}
	}
	_, err := r.held(ctx, a.end)
	return err
}

// awaitOptional waits for replicas that keep up. It fails only if ctx ends, or if the store must not go on as a master.
func (s *Store) awaitOptional(ctx context.Context, r *replicas, end int64) error {
	term, visible := s.Replica().Term(), s.log.Max()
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

// replicasRefusal returns why the replicas admit no append now, or nil.
func (s *Store) replicasRefusal() error {
	if s.stopping.Load() {
		return ErrClosed
	}
	if r := s.replicas.Load(); r != nil {
		return r.admit()
	}
	return nil
}
