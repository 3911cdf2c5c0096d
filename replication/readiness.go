package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/replication/internal/core"
)

const (
	// readinessTimeout limits [Node.Readiness].
	readinessTimeout = 1500 * time.Millisecond
	// readyLag is the time in which a ready slave gets the log that its master has reported. Under load a slave is
	// always a little behind, so the two ends cannot be compared at one instant.
	readyLag = 500 * time.Millisecond
)

// withVoter is a [Lease] that can have a voter in this process.
type withVoter interface {
	// Readiness returns why that voter does not vote, or nil.
	Readiness(context.Context) error
}

// Readiness returns nil if the next node of a rolling restart may stop, and otherwise the reason. It is the answer of
// /readyz, and unlike [Node.Ready] it applies to each role:
//
//   - A master accepts messages.
//   - A slave follows its master and has caught up. With RocketMQ's protocol it cannot know the end of the master's
//     log, so it only has to follow.
//   - With a lease, the node is also in the in-sync set, and its voter votes if it has one.
//
// In package cluster, no node is ready while the master removes a silent member that the list of peers lacks.
//
// A node that is stopping, or whose store is full or has failed, is not ready. After Close the error is [ErrClosed].
//
// Each call asks the master and the lease, because a node is not told that it has left the set. That takes 1.5 s at
// most. The call does not wait for the node to become ready, so repeat it until it succeeds.
func (n *Node) Readiness(ctx context.Context) error {
	if err := n.checkOwnState(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, readinessTimeout)
	defer cancel()
	defer context.AfterFunc(n.ctx, cancel)()
	select {
	case n.probing <- struct{}{}:
		defer func() { <-n.probing }()
	case <-ctx.Done():
		return fmt.Errorf("earlier checks still wait for the master or the lease: %w", ctx.Err())
	}
	var err error
	if !n.leading.Load() && n.o.Protocol == Warmlog {
		err = n.checkWithMaster(ctx)
	}
	if err == nil && n.o.Lease != nil {
		err = n.checkWithLease(ctx)
	}
	if member := n.dueRemoval(ctx, n.o.Name); err == nil && member != "" {
		err = awaitsRemoval(member)
	}
	return cmp.Or(n.checkOwnState(), err) // it may have changed during the requests
}

// maxProbes limits the calls of Readiness that make requests at a time. Untrusted clients can cause them, and their
// connections must not displace those of slaves at the master.
const maxProbes = 4

// checkOwnState is the part of Readiness that needs no request.
func (n *Node) checkOwnState() error {
	switch {
	case n.closing.Load():
		return ErrClosed
	case n.stopping.Load():
		return errors.New("this node is stopping")
	}
	ends := n.log.Ends()
	if ends.Failed != nil {
		return ends.Failed
	}
	for _, c := range n.log.Health.Conditions() {
		if c.Refuses() {
			return fmt.Errorf("%s: %w", c.Name, c.Err)
		}
	}
	if n.leading.Load() {
		return cmp.Or(n.master.admit(), n.log.Health.Refusal())
	}
	if err := n.whyNoMaster(); err != nil {
		return fmt.Errorf("this slave follows no master: %w", err)
	}
	if end := n.state.get().Incomplete; end > 0 && n.o.Protocol == Warmlog {
		return catchingUp(ends.Written, end)
	}
	return nil
}

func catchingUp(written, end int64) error {
	return fmt.Errorf("this slave is catching up: it has the log up to %d of %d", written, end)
}

// checkWithMaster returns an error unless the master still leads, and this slave has its log.
func (n *Node) checkWithMaster(ctx context.Context) error {
	p, ours := n.following.Load(), n.driver.view().report
	joined := p.joined.Load()
	if joined == nil {
		return errors.New("this slave is connecting to its master")
	}
	theirs, err := n.askOnce(ctx, p.name)
	switch {
	case err != nil:
		return fmt.Errorf("the master at %q does not answer: %w", p.name, cmp.Or(ctx.Err(), err))
	case theirs.Role != core.Leader || !theirs.Log.Epochs.Last().Is(ours.Log.Epochs.Last()):
		return fmt.Errorf("the master at %q has ended the epoch that this slave follows", p.name)
	case slices.Contains(theirs.Lagging, n.o.Name):
		return errors.New("this slave is catching up: its master does not count it as in sync yet")
	case theirs.Removing != "":
		return awaitsRemoval(theirs.Removing)
	}
	ctx, cancel := context.WithTimeout(ctx, readyLag)
	defer cancel()
	// A log that has started over stays empty until the first record arrives.
	for max(n.log.Ends().Written, joined.from) < theirs.Log.End {
		if !wake.Pause(ctx, readyLag/100) {
			return catchingUp(n.log.Ends().Written, theirs.Log.End)
		}
	}
	return nil
}

// checkWithLease returns an error unless this node can take part in an election, as a candidate and with its voter.
func (n *Node) checkWithLease(ctx context.Context) error {
	if lease, ok := n.o.Lease.(withVoter); ok {
		if err := lease.Readiness(ctx); err != nil {
			return err
		}
	}
	cluster, err := n.o.Lease.Watch(ctx, 0)
	master, id := n.o.Name, n.state.get().ID
	if !n.leading.Load() {
		master = n.following.Load().link().Name
	}
	switch {
	case err != nil:
		return fmt.Errorf("the lease cannot be read: %w", err)
	case cluster.Leader == nil || cluster.Leader.Name != master:
		return fmt.Errorf("the master %q no longer has the lease", master)
	case !slices.ContainsFunc(cluster.InSync, func(m Member) bool { return m.ID == id && m.Name == n.o.Name }):
		return errors.New("this node is not in the in-sync set yet")
	}
	return nil
}
