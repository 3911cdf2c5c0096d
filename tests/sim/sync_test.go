//go:build linux

package sim_test

import (
	"context"
	"slices"
)

// Many changes may be lost until the master has made them safe: with Sync, a hand-over or Close.

// promise is a change that a master has made in an epoch. keep notes that it must last from now on.
type promise struct {
	epoch int64
	keep  func()
}

func (p *process) epoch() int64 { return p.Replication().Epoch() }

// onceSafe calls a function when the node has made a change safe that it has just accepted. epoch is that of the node
// before the change.
func (p *process) onceSafe(epoch int64, keep func()) {
	if p.Replication().IsMaster() {
		p.promises = append(p.promises, promise{epoch, keep})
	}
}

// sync calls Sync, after which the changes so far must last. It must fail at a master that was replaced before.
func (p *process) sync(ctx context.Context) error {
	r, due, reigns := p.r, p.promises, p.r.reigns
	p.promises = nil
	if err := p.local().Sync(ctx); err != nil || p.isDead {
		p.promises = append(due, p.promises...)
		return err
	}
	r.log("%s has synced", p.name)
	isLater := func(g *reign) bool {
		isForgotten := g.intact == 0 && r.nodes == 2 // the only other disk may have known of it
		return !g.isClosed && !isForgotten && g.history.Last().Number > p.epoch()
	}
	if slices.ContainsFunc(reigns, isLater) && !r.wasWeak(period{from: r.round.began}) {
		r.abort("fresh-sync", "Sync succeeds at %s in epoch %d after a later one has begun", p.name, p.epoch())
	}
	keepAll(due, p.epoch())
	return nil
}

// keepAll keeps the promises of an epoch. A fail-over may have lost the changes of an earlier one.
func keepAll(promises []promise, epoch int64) {
	for _, one := range promises {
		if one.epoch == epoch {
			one.keep()
		}
	}
}

// reachesAll reports whether a node is the master, and the others can get the end of its log at once.
func (p *process) reachesAll() bool {
	r := p.r
	isImpaired := func(m *machine) bool {
		return m.serving == nil || m.isFull || m.syncTime > 0 || r.follows(m.serving) != nil
	}
	return !r.hasBadPath && !slices.ContainsFunc(r.machines, isImpaired) && p.isCurrentMaster()
}
