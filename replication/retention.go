package replication

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/store/retention"
	"github.com/warmlog/warmlog/replication/internal/core"
)

// Retention deletes a segment without live records at once, whatever its limits are. A slave that lacks such a segment
// would have to start over, although the master could have kept it. So the master tells retention where the logs of its
// slaves end.
//
// An elected master confirms records that some of its slaves still lack. So there a slave that lags also keeps the
// segments beyond the limits of size and age. It does so at the other slaves, too, because one of them may be elected.

// slowestSlave returns where the logs of the slaves end.
func (n *Node) slowestSlave() retention.SlaveEnds {
	return retention.SlaveEnds{Connected: n.slowestConnectedSlave(), Lagging: n.slowestLaggingSlave()}
}

// slowestLaggingSlave returns the physical offset from which on the limits of size and age keep the log, or
// math.MaxInt64.
func (n *Node) slowestLaggingSlave() int64 {
	if n.o.Lease == nil || n.ctx.Err() != nil {
		return math.MaxInt64
	}
	if n.leading.Load() {
		return n.master.slowestFollower(n.driver.view().InSync)
	}
	// The result outlasts the connection, because an election follows. 0 stands for an absent slave of which the master
	// knows nothing, and would suspend the limits until that slave is forgotten.
	if link := n.following.Load(); link.placed.Load() && link.awaited.Load() > 0 {
		return link.awaited.Load()
	}
	return math.MaxInt64
}

// slowestFollower returns the lowest end of the log of a slave that is connected or about to connect again, or
// math.MaxInt64. Those are the members of the in-sync set, and the slaves whose connections have ended within
// Options.DeadAfter.
func (m *master) slowestFollower(inSync []string) int64 {
	lowest, begin := int64(math.MaxInt64), m.n.log.Ends().Min
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range m.peers {
		if end := p.holds(false); end >= 0 && !m.isCornered(p) {
			lowest = min(lowest, end)
		}
	}
	isConnected := func(name string) bool { return m.peers[name] != nil && m.peers[name].holds(false) >= 0 }
	for name, last := range m.departures {
		isExpected := slices.Contains(inSync, name) || clock()-last.at < int64(m.n.o.DeadAfter)
		mustStartOver := last.written < begin || last.isCornered
		if isExpected && !isConnected(name) && !mustStartOver {
			lowest = min(lowest, last.flushed) // a power cut may have ended its connection
		}
	}
	for _, name := range inSync {
		if _, hasLeft := m.departures[name]; name != m.n.o.Name && !hasLeft && !isConnected(name) {
			return 0 // it has not followed this master yet, and may lack each segment
		}
	}
	return lowest
}

// slowestConnectedSlave returns the lowest end of a connected slave's log, or math.MaxInt64.
func (n *Node) slowestConnectedSlave() int64 {
	end := int64(math.MaxInt64)
	if !n.leading.Load() {
		return end
	}
	m := &n.master
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range m.peers {
		if !p.gone.Load() {
			end = min(end, p.written.Load())
		}
	}
	return end
}

// noteBegin records where the log of a slave begins. The slave may lack waiting work below that offset, which the
// master then appends again: see keeppoint.go in internal/store/retention.
func (s *server) noteBegin(w *welcome) {
	if !w.StartOver && s.them.Min > s.n.log.Ends().Min {
		s.peer.begin.Store(min(s.them.Min, w.From))
		s.n.log.Retention.FollowEnd()
	}
}

// latestSlaveBegin returns the highest offset that noteBegin has recorded for a connected slave, or 0.
func (m *master) latestSlaveBegin() (begin int64) {
	for _, p := range *m.joined.Load() {
		if !p.gone.Load() {
			begin = max(begin, p.begin.Load())
		}
	}
	return begin
}

// slowestExpectedSlave is slowestKnownSlave until replication ends. The store can be used further after that.
func (n *Node) slowestExpectedSlave() int64 {
	if n.ctx.Err() != nil {
		return math.MaxInt64
	}
	return n.slowestKnownSlave()
}

// slowestKnownSlave is slowestConnectedSlave with the expected slaves that are not connected.
//
// Each node answers, because each may be the master when such a slave returns. A slave knows the answer from its
// master. A node that follows none may be a master that restarts, or is about to be elected. Its log does not grow.
func (n *Node) slowestKnownSlave() int64 {
	isUnreplicated := n.o.Listen == "" && n.o.Master == nil && n.o.Lease == nil // no slave can return to it
	if isUnreplicated {
		return math.MaxInt64
	}
	if link := n.following.Load(); link.placed.Load() && !link.gone.Load() && !n.leading.Load() {
		return link.awaited.Load()
	}
	return min(n.slowestConnectedSlave(), n.slowestAbsentSlave(nil))
}

// slowestAbsentSlave returns the lowest end of the log of an expected slave that is not connected, or math.MaxInt64.
// A log whose end is unknown may lack each segment. The slave that is told the result does not count, and may be nil.
func (n *Node) slowestAbsentSlave(told *peer) int64 {
	lowest, begin := int64(math.MaxInt64), n.log.Ends().Min
	expected := n.expectedSlaves()
	m := &n.master
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, name := range expected {
		p := m.peers[name]
		switch last, isKnown := m.departures[name]; {
		case p != nil && (p == told || p.holds(false) >= 0):
		case !isKnown:
			return 0
		case last.written >= begin && !last.isCornered: // else the slave has to start over in any case
			lowest = min(lowest, last.flushed) // a power cut may have ended its connection
		}
	}
	return lowest
}

// expectedSlaves returns the names of the slaves that may return, in any order and maybe more than once. Those are the
// ones in the saved state, and the ones that have followed lately: the state lacks slaves without an address.
func (n *Node) expectedSlaves() []string {
	names := n.master.recentSlaves()
	for name := range n.state.get().Slaves {
		if name != n.o.Name {
			names = append(names, name)
		}
	}
	return names
}

// recentSlaves returns the names of the slaves that have followed this master within [core.ForgetAfter].
func (m *master) recentSlaves() (names []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for name, last := range m.departures {
		if clock()-last.at < int64(core.ForgetAfter) {
			names = append(names, name)
		}
	}
	return names
}

// departure is the end of a connection on which a slave has followed.
type departure struct {
	written, flushed int64 // the ends of its log
	at               int64 // clock time
	isCornered       bool  // see full.go
}

// noteDepartureLocked records the end of a connection. It drops the oldest departure if there are too many.
func (m *master) noteDepartureLocked(p *peer) {
	if p.protocol != Warmlog || p.flushed.Load() < 0 {
		return
	}
	m.departures[p.name] = departure{p.written.Load(), p.flushed.Load(), clock(), m.isCornered(p)}
	if len(m.departures) <= 2*m.n.o.MaxLinks {
		return
	}
	oldest := p.name
	for name, last := range m.departures {
		if last.at < m.departures[oldest].at {
			oldest = name
		}
	}
	delete(m.departures, oldest)
}

// forgetDepartures is called when the time as the master has ended. The slaves may follow another one from then on.
func (m *master) forgetDepartures() {
	m.mu.Lock()
	defer m.mu.Unlock()
	clear(m.departures)
}

// slowestLaggard returns the lowest end of a connected slave's log below a physical offset, or math.MaxInt64. The slave
// that is told the result does not count.
func (m *master) slowestLaggard(told *peer, below int64) int64 {
	lowest := int64(math.MaxInt64)
	for _, p := range *m.joined.Load() {
		if end := p.holds(false); p != told && end >= 0 && end < below {
			lowest = min(lowest, end)
		}
	}
	return lowest
}

// awaitedInterval is the time after which a slave learns that its master no longer awaits another one.
const awaitedInterval = time.Second

// announceAwaited sends each new result of slowestAbsentSlave to a slave, until ctx ends. A connected slave counts,
// too, while it is an interval behind: it may hang, and still be promoted. The offset is the second field of a frame
// of kind kindWait.
func (s *server) announceAwaited(ctx context.Context, inWelcome *int64) {
	sent := int64(math.MaxInt64)
	if inWelcome != nil {
		sent = *inWelcome
	}
	lagging, due, dueAt := int64(math.MaxInt64), s.n.log.Ends().Visible, clock()+int64(awaitedInterval)
	for ctx.Err() == nil {
		if clock() >= dueAt {
			lagging = s.n.master.slowestLaggard(s.peer, due)
			due, dueAt = s.n.log.Ends().Visible, clock()+int64(awaitedInterval)
		}
		awaited := sent
		wait, cancel := context.WithTimeout(ctx, awaitedInterval)
		_ = s.n.master.departed.Wait(wait, func() bool { // no event marks the other changes
			awaited = min(s.n.slowestAbsentSlave(s.peer), lagging)
			return awaited != sent
		})
		cancel()
		if awaited != sent && s.link.send(s.link.awaitedFrame(awaited)) != nil {
			return // the receiving goroutine gets the same error
		}
		sent = awaited
	}
}
