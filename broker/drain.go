package broker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/base/wake"
)

// DefaultDrain is a period for [Broker.Drain]. It is a little longer than the 30 s after which RocketMQ's clients
// refresh their routes.
const DefaultDrain = 35 * time.Second

const (
	// successorWait is how long Drain tries to hand over. A slave that is behind for a moment must not prevent that.
	successorWait = 3 * time.Second
	// handOverRetry is the time between two attempts to hand over.
	handOverRetry = 200 * time.Millisecond
)

// Drain prepares a planned stop that clients do not notice. A master with a lease hands over, and registers as a
// slave. Drain returns a period after this broker has ceased to be the master, which may have been before the call.
// Until Close the broker forwards the sends and pops of clients that still have an old route.
//
// Drain returns nil at once if the broker has never been the master, and at a master without a lease, which cannot
// hand over. It fails if no other broker takes over within 3 s, with the error of ctx, or with warmlog.ErrClosed.
func (b *Broker) Drain(ctx context.Context, period time.Duration) error {
	b.draining.Store(true)
	began := time.Now()
	waiting, cancel := context.WithTimeout(ctx, successorWait)
	defer cancel()
	b.parts.Replication.BeginStop(waiting)
	for {
		err := b.handOver(ctx)
		if err == nil {
			break
		}
		if time.Since(began) >= successorWait || !wake.Pause(ctx, handOverRetry) {
			if ended := ctx.Err(); ended != nil && !errors.Is(err, ended) {
				err = wake.Explain(ended, err.Error())
			}
			return fmt.Errorf("drain: %w", err)
		}
	}
	led := b.lastLed.Load()
	if led == nil || !b.forwards() || time.Since(*led) >= period {
		return nil
	}
	if err := b.forwardUntil(ctx, led.Add(period)); err != nil {
		return fmt.Errorf("drain: %w", err)
	}
	return nil
}

// Draining reports whether [Broker.Drain] was called.
func (b *Broker) Draining() bool { return b.draining.Load() }

// forwardUntil waits until a time. If this broker is elected again, it hands over before clients learn of it.
// That does not move the end, because two brokers that drain could keep each other running.
func (b *Broker) forwardUntil(ctx context.Context, end time.Time) error {
	b.o.Logger.Info("draining: forwarding sends to the master", "for", time.Until(end).Round(time.Millisecond))
	wait, cancel := context.WithDeadline(ctx, end)
	defer cancel()
	for {
		if err := b.node.Ready(wait); errors.Is(err, warmlog.ErrClosed) {
			return err
		}
		if !wake.Pause(wait, handOverRetry) { // the other brokers connect first
			return wake.Explain(ctx.Err(), "the broker has handed over, but clients may still have its old route")
		}
		_ = b.handOver(wait) // without a successor, this broker serves the producers itself
	}
}

// noteLeading records that this broker is the master, or was until now.
func (b *Broker) noteLeading() {
	now := time.Now()
	b.lastLed.Store(&now)
}

// handOver makes another broker the master, if this one has the lease. New writes wait for it. The others are
// answered first, because a master that has handed over cannot acknowledge them.
func (b *Broker) handOver(ctx context.Context) error {
	if b.o.Lease == nil || !b.replication.IsMaster() {
		return nil
	}
	answered, cancel := context.WithTimeout(ctx, b.o.holdTime/3)
	defer cancel()
	resume := b.forwarder.Pause(answered)
	defer resume()
	resumeLeases := b.leaseForwarder.Pause(answered)
	defer resumeLeases()
	if err := b.node.HandOver(ctx); err != nil {
		return err
	}
	b.noteLeading() // leadLoop, which also registers the new role, may not have run yet
	return nil
}

// finishWrites begins Close. It hands over, refuses new writes, and sends the answers to the others. It waits only
// briefly for other brokers and for clients.
func (b *Broker) finishWrites() {
	b.parts.Replication.BeginClose()
	within := func(limit time.Duration, step func(context.Context)) {
		ctx, cancel := context.WithTimeout(b.ctx, limit)
		defer cancel()
		step(ctx)
	}
	within(b.o.holdTime, func(ctx context.Context) {
		_ = b.handOver(ctx) // without a successor, replication gives up the lease when it closes
	})
	within(b.o.holdTime/3, func(ctx context.Context) {
		b.forwarder.Finish(ctx)
		b.leaseForwarder.Finish(ctx)
	})
	within(b.o.holdTime/10, b.server.Flush)
}
