package replication

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/base/fault"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/replication/internal/core"
)

// leaseClient connects the core with Options.Lease.
type leaseClient struct {
	n         *Node
	refreshes chan chan<- error // of callers that need the current state
	// unreadable is the error of the last read, or nil. A read can take longer than a fault is remembered.
	unreadable atomic.Pointer[error]
	wasRead    atomic.Bool // a read has succeeded since the start
	// probed is closed when the probe that began at probeBegan has ended. Only the running renewal uses both.
	probed     chan struct{}
	probeBegan time.Time

	mu   sync.Mutex
	last map[string]leaseRequest // by the subject of its fault; guarded by mu
}

// leaseRequest is the last request of one sort.
type leaseRequest struct {
	epoch int64     // of the lease that the node had, or 0
	ended time.Time // zero: it runs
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
			isFirst := !c.wasRead.Swap(true)
			c.unreadable.Store(nil)
			_ = n.driver.step(n.ctx, core.Watched{Cluster: next.toCore()})
			if isFirst && next.Leader != nil && n.state.get().Copied {
				n.done.Go(func() { c.confirmHolder(next.Epoch) })
			}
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

// withRenewals is a [Lease] that can tell whether its holder runs.
type withRenewals interface {
	// AwaitRenewal returns nil when the present term has been renewed since the call, or has ended.
	AwaitRenewal(context.Context) error
}

// confirmHolder lets a copied store follow the holder of the lease in an epoch, once that is known to run. In the copy
// of a lease, the holder is the master of the original group, and its term expires.
func (c *leaseClient) confirmHolder(epoch int64) {
	n := c.n
	for ; n.ctx.Err() == nil; sleep(n.ctx, rereadInterval) {
		if lease, ok := n.o.Lease.(withRenewals); !ok {
			sleep(n.ctx, 3*n.o.DeadAfter)
		} else if lease.AwaitRenewal(n.ctx) != nil {
			continue
		}
		if c.refresh(n.ctx) == nil { // so that the core knows of the end of the term
			_ = n.driver.step(n.ctx, core.Held{Epoch: epoch}) // the core logs a failure
			return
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
			return wake.Explain(ctx.Err(), "the lease cannot be read: "+c.obstacle().Error())
		case <-c.n.ctx.Done():
			return ErrClosed
		}
	}
}

// The requests, as subjects of their faults.
const (
	readRequest    = "read"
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
		end := c.begin(acquireRequest, 0)
		term, err := lease.Acquire(n.ctx, candidate)
		end(err)
		return core.Acquired{Lease: term.toCore(), Err: err}
	case core.Renew:
		if a.Probe {
			c.probe()
		}
		ctx, cancel := context.WithTimeout(n.ctx, a.Within)
		defer cancel()
		end := c.begin(renewRequest, a.Lease.Epoch)
		term, err := lease.Renew(ctx, termOf(a.Lease))
		end(err)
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
		end := c.begin(storeRequest, a.Lease.Epoch)
		err := lease.SetInSync(ctx, termOf(a.Lease), members)
		end(err)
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

// probe holds up a renewal if the disk hangs, so that the lease expires. A disk that only stalls must not cost the
// lease, however short that is. So the disk is written in the background, and has half of DeadAfter for it.
func (c *leaseClient) probe() {
	n, age := c.n, time.Since(c.probeBegan)
	if c.probed != nil && age >= n.o.DeadAfter/2 {
		<-c.probed
	}
	select {
	case <-c.probed:
		c.probed = nil
	default:
	}
	if c.probed == nil && age >= n.o.DeadAfter/5 {
		probed := make(chan struct{})
		c.probed, c.probeBegan = probed, time.Now()
		n.done.Go(func() {
			defer close(probed)
			n.state.probe()
		})
	}
}

// begin records that a request runs, and returns the function that records its result. The errors of this package are
// answers of a lease that works.
func (c *leaseClient) begin(request string, epoch int64) (end func(error)) {
	c.note(request, leaseRequest{epoch: epoch})
	return func(err error) {
		c.note(request, leaseRequest{epoch: epoch, ended: time.Now()})
		if errors.Is(err, ErrLeaseTaken) || errors.Is(err, ErrNotInSync) || errors.Is(err, ErrLeaseLost) {
			err = nil
		}
		c.n.faults.Observe(fault.LeaseFailing, request, err)
	}
}

func (c *leaseClient) note(request string, r leaseRequest) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.last == nil {
		c.last = map[string]leaseRequest{}
	}
	c.last[request] = r
}

// needs reports whether the node still makes a request. Otherwise no success would end its fault.
func (c *leaseClient) needs(request string) bool {
	c.mu.Lock()
	last := c.last[request]
	c.mu.Unlock()
	n, view := c.n, c.n.driver.view()
	// A node that cannot read the lease takes it for vacant, also while it follows the next leader.
	isTaken := !view.Vacant || n.whyNoMaster() == nil
	if view.Lease != last.epoch || request == acquireRequest && isTaken {
		return false
	}
	// Between two attempts, a candidate may wait for a silent node.
	return last.ended.IsZero() || time.Since(last.ended) < n.o.DeadAfter+questionMemory
}

func (t Term) toCore() core.Lease {
	return core.Lease{Epoch: t.Epoch, Until: t.Until.Sub(began), Key: t.Key}
}

func termOf(l core.Lease) Term { return Term{Epoch: l.Epoch, Until: began.Add(l.Until), Key: l.Key} }

func (c Cluster) toCore() core.Cluster {
	cluster := core.Cluster{
		Revision: c.Revision, Epoch: c.Epoch, Leader: (*core.Member)(c.Leader), Inherited: c.Inherited,
	}
	for _, m := range c.InSync {
		cluster.InSync = append(cluster.InSync, core.Member(m))
	}
	return cluster
}
