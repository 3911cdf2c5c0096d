package raftlease

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/warmlog/warmlog/internal/base/logqueue"
	"github.com/warmlog/warmlog/internal/node/certs"
	"github.com/warmlog/warmlog/replication"
)

// Lease elects the master of one cluster, and runs a voter if its options have an address for one. All methods may be
// called concurrently. Those of [replication.Lease] repeat a request until the voters have answered, for a TTL at
// most, or for 4 s if that is longer.
type Lease struct {
	o     Options
	book  book
	voter *voter // nil: this process has none

	ctx     context.Context // ends with Close
	cancel  context.CancelFunc
	close   func() error
	endLog  func()
	unwatch func() // ends the checks of the voter's certificate

	abandoned sync.WaitGroup // releases of terms that Acquire has not returned

	mu       sync.Mutex
	closing  bool      // guarded by mu
	troubled time.Time // since when each call of Fault has found something; guarded by mu
	origin   string    // the last one that the process has known; guarded by mu
}

var _ replication.VotingLease = (*Lease)(nil)

// Open returns a Lease, and starts its voter. It does not wait for the other voters. An arbiter needs no further call.
func Open(o Options) (*Lease, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, fmt.Errorf("raftlease: %w", err)
	}
	l := &Lease{o: o}
	l.o.Logger, l.endLog = logqueue.Open(o.Logger)
	if o.Listen != "" {
		if l.voter, err = openVoter(&l.o, &l.book); err != nil {
			l.endLog()
			return nil, fmt.Errorf("raftlease: %w", err)
		}
	}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	l.close = sync.OnceValue(l.shutDown)
	if l.voter == nil {
		l.book.start(l.ctx, &l.o, func() *card { return nil })
		return l, nil
	}
	l.book.storage = l.voter.storage
	if own := l.voter.storage.get().observer(); !own.copied {
		l.origin = own.origin
	}
	l.book.start(l.ctx, &l.o, l.voter.card)
	l.voter.start()
	l.unwatch = certs.Watch(o.TLS, certs.Log(l.o.Logger)) // an arbiter has no store for conditions
	return l, nil
}

// TLSConfig returns Options.TLS. A node reports the expiry of its certificate.
func (l *Lease) TLSConfig() *tls.Config { return l.o.TLS }

// Close stops the voter, and closes the connections. Close the node first, so that it can hand over. If the voter leads
// the others, it passes that on, which takes half a TTL or two seconds at most. After [Lease.Release] it first
// serves the next master, for 0.2 s at most. Close does not release a term, but the other voters end it when they
// find the port of this one closed.
func (l *Lease) Close() error { return l.close() }

func (l *Lease) shutDown() (err error) {
	defer l.endLog()
	l.mu.Lock()
	l.closing = true
	l.mu.Unlock()
	limit := time.AfterFunc(time.Second, l.cancel)
	l.abandoned.Wait()
	limit.Stop()
	if l.voter != nil {
		l.unwatch()
		err = l.voter.close()
	}
	l.cancel()
	l.book.polls.Wait()
	return err
}

// within returns a context that also ends after a time, and with the lease.
func (l *Lease) within(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	stop := context.AfterFunc(l.ctx, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// ask returns the answer of the leader of the voters.
func (l *Lease) ask(ctx context.Context, r request, limit time.Duration) (*response, error) {
	if l.ctx.Err() != nil {
		return nil, fmt.Errorf("the lease is closed: %w", net.ErrClosed)
	}
	ctx, cancel := l.within(ctx, limit)
	defer cancel()
	return l.book.ask(ctx, r)
}

// requestLimit is how long a request is repeated. It outlasts an election of the voters, and a stall of their disks.
func (l *Lease) requestLimit() time.Duration { return max(l.o.TTL, minDiskPace) }

func (l *Lease) read(ctx context.Context) (leaseState, error) {
	answer, err := l.ask(ctx, request{Kind: kindRead, Inherits: true}, l.requestLimit())
	if err != nil {
		return leaseState{}, err
	}
	return answer.State, nil
}

func (l *Lease) submit(ctx context.Context, c command) (outcome, error) {
	if _, err := c.encode(); err != nil {
		return outcome{}, refusal(err.Error())
	}
	answer, err := l.ask(ctx, request{Kind: kindCommand, Command: &c}, l.requestLimit())
	if err != nil {
		return outcome{}, err
	}
	return answer.outcome, nil
}

// Watch implements [replication.Lease].
func (l *Lease) Watch(ctx context.Context, after int64) (replication.Cluster, error) {
	for {
		known := l.book.look().group()
		state, err := l.read(ctx)
		if err != nil || state.Revision != after {
			return state.cluster(), err
		}
		// A read from time to time shows whether the voters still have a majority.
		waiting, cancel := l.within(ctx, l.o.TTL/2)
		_, _ = l.book.await(waiting, func(v view) bool {
			isLater := func(s sighting) bool { return s.card.Revision > after }
			return v.group() != known || slices.ContainsFunc(v.of(known), isLater)
		})
		cancel()
		if ctx.Err() != nil {
			return replication.Cluster{}, ctx.Err()
		}
	}
}

// until returns the end of a term that was requested at a time. The clocks of the voters may be faster than ours.
func until(asked time.Time, ttl time.Duration) time.Time { return asked.Add(ttl - ttl/20) }

// Acquire implements [replication.Lease].
func (l *Lease) Acquire(ctx context.Context, c replication.Candidate) (replication.Term, error) {
	t, asked := replication.Term{Key: rand.Int64()}, time.Now()
	if l.voter != nil { // before the request, so that the first card with the new revision shows the term
		l.voter.key.Store(t.Key)
	}
	result, err := l.submit(ctx, command{
		Op: opAcquire, Key: t.Key, TTL: l.o.TTL, Inherits: true,
		Member: c.Member, Epoch: c.Epoch, Revision: c.Revision, Replace: c.Replace,
	})
	switch {
	case err != nil && !isRefusal(err):
		l.abandon(t)
	case err == nil:
		err = result.Verdict.err()
	}
	if err != nil {
		return replication.Term{}, err
	}
	t.Epoch, t.Until = result.State.Epoch, until(asked, result.State.TTL)
	return t, nil
}

// abandon releases a term in the background. Its request may have taken effect. The lease would then name a node that
// does not lead, for a whole TTL.
func (l *Lease) abandon(t replication.Term) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.closing {
		l.abandoned.Go(func() { _ = l.Release(l.ctx, t) }) // after a failure the term expires
	}
}

// Renew implements [replication.Lease].
func (l *Lease) Renew(ctx context.Context, t replication.Term) (replication.Term, error) {
	asked := time.Now()
	result, err := l.submit(ctx, command{Op: opRenew, Key: t.Key})
	if err == nil && result.Verdict == done {
		t.Until = until(asked, result.State.TTL)
		if l.voter != nil {
			l.voter.key.Store(t.Key)
		}
	}
	return t, cmp.Or(err, result.Verdict.err())
}

// SetInSync implements [replication.Lease].
func (l *Lease) SetInSync(ctx context.Context, t replication.Term, nodes []replication.Member) error {
	state, err := l.read(ctx)
	result := outcome{outdated, state}
	for err == nil && result.Verdict == outdated {
		result, err = l.submit(ctx, command{Op: opStore, Key: t.Key, Revision: result.State.Revision, InSync: nodes})
	}
	return cmp.Or(err, result.Verdict.err())
}

// Release implements [replication.Lease].
func (l *Lease) Release(ctx context.Context, t replication.Term) error {
	result, err := l.submit(ctx, command{Op: opRelease, Key: t.Key})
	if err == nil && l.voter != nil {
		l.voter.released.Store(result.State.Revision)
	}
	return err
}
