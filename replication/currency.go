package replication

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/store/keyvalue"
	"github.com/warmlog/warmlog/replication/internal/core"
)

// An old log has only too few messages, but its tables have wrong values: a key that was deleted since is still there.
// So tables answer only while their node is current, and this file decides that.
//
//   - A master becomes current when it shows all records that it has taken over. It stays so while its lease lasts.
//     Without a lease, that is for DeadAfter after its slaves have last shown that it was not replaced.
//   - A slave becomes current when it shows all that its master had written at the beginning of their connection. It
//     stays so for DeadAfter after the master has sent its last frame. A master that is not current tells its slaves,
//     because they may be cut off from the group together with it.
//   - A node that is alone is current.

// currency is the time for which a node is current. It is no flag, because a process that was suspended would answer
// reads before a timer had cleared that.
type currency struct {
	until  atomic.Int64 // clock time, or never
	gained wake.Point   // the node has become current, or is closed
}

func (c *currency) lasts() bool {
	until := c.until.Load()
	return until == never || clock() < until
}

// set changes the time, and reports whether the node has become current by that.
func (c *currency) set(until int64) (isGained bool) {
	now := clock()
	if isGained = c.until.Swap(until) <= now && now < until; isGained {
		c.gained.Changed()
	}
	return isGained
}

// renewCurrency extends the currency of a master. It follows each count of the slaves.
func (m *master) renewCurrency() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.open.Load() || m.hidesInherited() {
		return
	}
	if m.n.currency.set(m.currentUntilLocked()) {
		for _, p := range m.peers {
			signal(p.hurry)
		}
	}
}

// currentUntilLocked returns the clock time until which an open master is current. The caller holds mu.
func (m *master) currentUntilLocked() int64 {
	q, deadAfter := m.quorum.Load(), int64(m.n.o.DeadAfter)
	until := m.until.Load()
	if !q.Elected {
		if q.Acks == 0 { // no slave has to tell it of a promotion
			return never
		}
		// A full slave answers no frame, but it connects to no other master. It counts, because consumers may need
		// tables to free its disk.
		slaves := slices.Clip(m.slaves)
		for _, p := range m.peers {
			if p.gone.Load() && (p.isFull || p.isPaused) {
				slaves = append(slaves, core.Slave{Echo: core.Time(p.since)})
			}
		}
		until = min(int64(q.Unreplaced(slaves)), clock()) + deadAfter
	}
	return min(max(until, m.n.currency.until.Load()), clock()+deadAfter)
}

// hidesInherited reports whether an open master still waits for the confirmation of records that it has taken over.
func (m *master) hidesInherited() bool {
	log := m.n.log.Log
	return log.Max() < m.from.Load() && len(log.Segments()) > 0
}

// limitCurrency lets the currency of a master run out after its role has ended.
func (m *master) limitCurrency() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.n.currency.set(min(m.n.currency.until.Load(), clock()+int64(m.n.o.DeadAfter)))
}

// withCurrency precedes a heartbeat with the state of the master, if that has changed since the last one.
func (s *server) withCurrency(heartbeat []byte) []byte {
	isStale := !s.n.currency.lasts()
	if s.peer.isMasterStale.Swap(isStale) == isStale {
		return heartbeat
	}
	return append(currencyFrame(isStale), heartbeat...)
}

// renewal extends the currency of a slave by the frames of one connection.
type renewal struct {
	end int64 // physical offset up to which the log must be visible first; 0 once it is
	// sent is the clock time at which the master has sent its last frame, and masterClock the time in that frame.
	sent, masterClock int64
}

// renewCurrency is called after each frame of the log, with the time in it.
func (c *copier) renewCurrency(masterClock int64) {
	r, sent := &c.renewal, clock()
	// A frame can have waited in the network, or while this process was suspended. Its time shows that.
	if r.sent != 0 {
		sent = min(sent, r.sent+max(masterClock-r.masterClock, 0)/19*20) // clocks can differ in speed
	}
	r.sent, r.masterClock = sent, max(masterClock, r.masterClock)
	if r.end > 0 {
		ends := c.n.log.Ends()
		isEmpty := c.from >= r.end && ends.Written <= ends.Min // it has started over at the end of the master's log
		if isEmpty || ends.Visible >= r.end {
			r.end = 0
		}
	}
	if r.end > 0 || c.link.peer.isMasterStale.Load() {
		c.n.currency.set(0)
		return
	}
	c.n.currency.set(sent + int64(c.n.o.DeadAfter))
}

// isCurrent reports whether the tables of this node may answer.
func (n *Node) isCurrent() bool {
	if n.currency.lasts() {
		return true
	}
	if n.ctx.Err() != nil { // the store can go on without replication
		return n.store.Role() == getmessage.Master
	}
	// A node alone does not wait for its own election, unless a power cut has hidden the end of its log until then.
	view, ends := n.driver.view(), n.log.Ends()
	listsAll := n.o.Lease != nil && n.o.Init && len(n.o.Replicas) > 0
	isAlone := !view.KnowsOthers && view.Acks == 0 && (view.Master || listsAll)
	return isAlone && ends.Visible >= ends.Whole
}

// whyStale returns why a node is not current.
func (n *Node) whyStale() string {
	switch m := &n.master; {
	case n.ctx.Err() != nil:
		return "its replication is closed"
	case !n.leading.Load():
	case !m.open.Load():
		return m.admitWhileNotOpen().Error()
	case m.hidesInherited():
		return "it is a new master, and too few slaves have confirmed the log that it has taken over"
	case n.o.Lease != nil:
		return ErrLeaseLost.Error()
	default:
		return "it is a master that too few slaves answer, so it may have been replaced; " +
			"if they are down, Node.LowerAcks lets it go on"
	}
	if err := n.whyNoMaster(); err != nil {
		return "it is a slave without a master: " + err.Error()
	}
	if n.following.Load().isMasterStale.Load() {
		return "it is a slave, and too few slaves confirm that its master still leads"
	}
	return "it is a slave that has not caught up with its master"
}

// Stale implements [keyvalue.Node].
func (p part) Stale() error {
	if p.n.isCurrent() {
		return nil
	}
	return fmt.Errorf("%w: %s", keyvalue.ErrStale, p.n.whyStale())
}

// AwaitCurrent implements [keyvalue.Node].
func (p part) AwaitCurrent(ctx context.Context) error {
	n := p.n
	if n.isCurrent() {
		return nil
	}
	err := n.currency.gained.Wait(ctx, func() bool { return n.isCurrent() || n.ctx.Err() != nil })
	stale := p.Stale()
	switch {
	case stale == nil:
		return nil
	case err != nil:
		return fmt.Errorf("%w: %w", stale, err)
	case n.ctx.Err() != nil:
		return fmt.Errorf("%w: %w", stale, warmlog.ErrClosed)
	}
	return p.AwaitCurrent(ctx) // it was current only for a moment
}
