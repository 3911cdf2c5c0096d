package warmlog

import (
	"context"
	"errors"
	"time"

	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/work"
)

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
	if r.admit() == nil && !r.stall.Load().lasts(term, visible) {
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
	if r := s.replicas.Load(); r != nil {
		return r.admit()
	}
	return nil
}
