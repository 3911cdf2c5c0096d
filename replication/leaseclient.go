package replication

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/base/fault"
	"github.com/warmlog/warmlog/replication/internal/core"
)

// leaseClient connects the core with Options.Lease.
type leaseClient struct {
	n         *Node
	refreshes chan chan<- error // of callers that need the current state
	// unreadable is the error of the last read, or nil. A read can take longer than a fault is remembered.
	unreadable atomic.Pointer[error]
}

// rereadInterval is the time between two reads of a lease that is vacant or has failed.
const rereadInterval = 250 * time.Millisecond

// watch delivers each state of the lease to the core, until the node ends.
func (c *leaseClient) watch() {
	n := c.n
	var logged causes
	var last Cluster
	for n.ctx.Err() == nil {
		next, waiter, err := c.next(last)
		if err == nil {
			c.unreadable.Store(nil)
			_ = n.driver.step(n.ctx, core.Watched{Cluster: next.toCore()})
		}
		if waiter != nil {
			waiter <- err
		}
		if last = next; err != nil && n.ctx.Err() == nil {
			c.unreadable.Store(&err)
			if logged.isNew(err) {
				n.o.Logger.Info("the lease cannot be read: this node keeps its role", "error", err)
			}
			last = Cluster{}
			sleep(n.ctx, rereadInterval)
		}
	}
}

// next returns the state after the last one. It reads the state anew for a caller of refresh, and from time to time
// while there is no leader: a change that a watch has missed then costs more than a read.
func (c *leaseClient) next(last Cluster) (_ Cluster, waiter chan<- error, _ error) {
	n := c.n
	var reread <-chan time.Time
	if last.Revision != 0 && last.Leader == nil {
		reread = time.After(rereadInterval)
	}
	ctx, cancel := context.WithCancel(n.ctx)
	interrupted := make(chan bool)
	go func() {
		select {
		case waiter = <-c.refreshes:
		case <-reread:
		case <-ctx.Done():
			interrupted <- false
			return
		}
		cancel()
		interrupted <- true
	}()
	next, err := n.o.Lease.Watch(ctx, last.Revision)
	cancel()
	if <-interrupted && (err != nil || waiter != nil) {
		next, err = n.o.Lease.Watch(n.ctx, 0)
	}
	return next, waiter, err
}

// refresh returns when the core has a state that was read after the call.
func (c *leaseClient) refresh(ctx context.Context) error {
	result := make(chan error, 1)
	for refreshes := c.refreshes; ; refreshes = nil {
		select {
		case refreshes <- result:
		case err := <-result:
			return err
		case <-ctx.Done():
			return ctx.Err()
		case <-c.n.ctx.Done():
			return ErrClosed
		}
	}
}

// The requests, as subjects of their faults.
const (
	acquireRequest = "acquire"
	renewRequest   = "renew"
	storeRequest   = "change the in-sync set"
)

// call executes a request of the core, and returns its result.
func (c *leaseClient) call(a core.Action) core.Event {
	n, lease := c.n, c.n.o.Lease
	switch a := a.(type) {
	case core.Acquire:
		candidate := Candidate{Member: Member(a.Member), Epoch: a.Epoch, Revision: a.Revision, Replace: a.Replace}
		term, err := lease.Acquire(n.ctx, candidate)
		c.observe(acquireRequest, err)
		return core.Acquired{Lease: term.toCore(), Err: err}
	case core.Renew:
		if a.Probe {
			n.state.probe()
		}
		ctx, cancel := context.WithTimeout(n.ctx, a.Within)
		defer cancel()
		term, err := lease.Renew(ctx, termOf(a.Lease))
		c.observe(renewRequest, err)
		if err != nil {
			return core.Renewed{Lease: a.Lease, Err: err}
		}
		return core.Renewed{Lease: term.toCore()}
	case core.Store:
		ctx, cancel := context.WithTimeout(n.ctx, n.o.DeadAfter)
		defer cancel()
		members := make([]Member, len(a.Members))
		for i, m := range a.Members {
			members[i] = Member(m)
		}
		err := lease.SetInSync(ctx, termOf(a.Lease), members)
		c.observe(storeRequest, err)
		return core.Stored{Epoch: a.Lease.Epoch, Err: err}
	case core.Release:
		ctx, cancel := context.WithTimeout(context.WithoutCancel(n.ctx), n.o.DeadAfter)
		defer cancel()
		if err := lease.Release(ctx, termOf(a.Lease)); err != nil {
			n.o.Logger.Warn("the lease was not released: no other node leads before it has expired", "error", err)
		}
	}
	return core.Released{}
}

// observe records the result of a request. The errors of this package are answers of a lease that works.
func (c *leaseClient) observe(request string, err error) {
	if errors.Is(err, ErrLeaseTaken) || errors.Is(err, ErrNotInSync) || errors.Is(err, ErrLeaseLost) {
		err = nil
	}
	c.n.faults.Observe(fault.LeaseFailing, request, err)
}

func (t Term) toCore() core.Lease {
	return core.Lease{Epoch: t.Epoch, Until: t.Until.Sub(began), Key: t.Key}
}

func termOf(l core.Lease) Term { return Term{Epoch: l.Epoch, Until: began.Add(l.Until), Key: l.Key} }

func (c Cluster) toCore() core.Cluster {
	cluster := core.Cluster{Revision: c.Revision, Epoch: c.Epoch, Leader: (*core.Member)(c.Leader)}
	for _, m := range c.InSync {
		cluster.InSync = append(cluster.InSync, core.Member(m))
	}
	return cluster
}
