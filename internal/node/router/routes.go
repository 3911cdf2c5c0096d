package router

import (
	"cmp"
	"time"

	"github.com/warmlog/warmlog/routing"
)

// Route is the node that a group reads a queue from.
type Route struct {
	Node   string // its name in replication; empty: none, or unknown
	Slave  bool
	Reason Reason
	// Unconfirmed is set if the master has sent the consumer to a slave that does not report whether it reads there.
	Unconfirmed bool
}

// Routes combines the verdicts of this node with the reports of the connected ones. Use it for one update of a page.
type Routes struct {
	master witness
	slaves []witness
}

// witness is a node with its verdicts.
type witness struct {
	name   string
	id     int64 // public
	own    *verdicts
	report *Report // nil for this node, and for one that reports nothing
	// hearsay is set for another slave of this slave's master. Its report may be that of a dead process.
	hearsay bool
}

func (w *witness) note(key queueKey) note {
	switch {
	case w.own != nil:
		return w.own.get(key)
	case w.report != nil:
		return findNote(w.report.Notes, key)
	}
	return 0
}

// isComplete reports whether a consumer without a note is known not to pull at the node.
func (w *witness) isComplete() bool { return w.own != nil || w.report != nil && !w.report.Partial }

// Routes returns the current routes.
func (r *Router) Routes() *Routes {
	self := witness{name: r.options.Name, id: r.PublicID(), own: r.verdicts}
	if r.replication.IsMaster() {
		routes := &Routes{master: self}
		for _, peer := range r.Peers(nil, 0) {
			info := r.Slave(peer.ID)
			slave := witness{name: cmp.Or(info.Name, BrokerName(peer.ID)), id: peer.ID, report: info.Verdicts}
			routes.slaves = append(routes.slaves, slave)
		}
		return routes
	}
	routes := &Routes{master: witness{report: &Report{}}, slaves: []witness{self}}
	if !r.Follows() {
		return routes
	}
	master := r.Master()
	routes.master = witness{name: cmp.Or(master.Name, "master"), report: master.Verdicts}
	for id, info := range r.Known() {
		if id == routing.MasterID {
			id = ID(master.Name) // see PublicID
		}
		if info.Name != master.Name && info.Name != self.name {
			other := witness{name: info.Name, id: id, report: info.Verdicts, hearsay: true}
			routes.slaves = append(routes.slaves, other)
		}
	}
	return routes
}

// Of returns the route of a group in a queue.
func (r *Routes) Of(group, topic string, queue int32) Route {
	key := keyOf(group, topic, queue)
	first := r.master.note(key)
	if first.is(masterKeeps) {
		return Route{Node: r.master.name, Reason: first.reason()}
	}
	if r.master.note(keyOf(group, topic, anyQueue)).is(masterKeeps) {
		return Route{Node: r.master.name, Reason: Popped}
	}
	sent := first.reason().effect() == masterSends
	var target *witness
	var returned note
	for i := range r.slaves {
		slave := &r.slaves[i]
		named := sent && first.names(slave.id)
		if named {
			target = slave
		} else if slave.hearsay {
			continue
		}
		switch n := slave.note(key); {
		case n.is(slaveKeeps) && named && n.reason() == Backlog:
			return Route{Node: slave.name, Slave: true, Reason: first.reason()}
		case n.is(slaveKeeps):
			return Route{Node: slave.name, Slave: true, Reason: n.reason()}
		case n.is(slaveReturns):
			returned = n
		}
	}
	switch {
	case r.master.note(keyOf(group, topic, loopQueue)).is(masterKeeps):
		return Route{Node: r.master.name, Reason: Consumes}
	case returned != 0:
		return Route{Node: r.master.name, Reason: returned.reason()}
	case sent && target == nil:
		return Route{Reason: SlaveGone}
	case sent && (first.is(masterSends) || !target.isComplete()):
		return Route{Node: target.name, Slave: true, Reason: first.reason(), Unconfirmed: !target.isComplete()}
	case !r.master.isComplete():
		return Route{Reason: Unreported}
	}
	return Route{Reason: NoPulls}
}

// OfWorkers returns the route of a work queue in one queue. It has no node at a slave without a master.
func (r *Routes) OfWorkers(group, topic string, queue int32) Route {
	if route := r.Of(group, topic, queue); route.Reason == Fetched {
		return route
	}
	return Route{Node: r.master.name, Reason: Works}
}

// NotePop notes that a group pops from a topic at this master. waitsUntil is the deadline of a pop that begins, and
// zero when it has ended.
func (r *Router) NotePop(group, topic string, waitsUntil time.Time) {
	r.verdicts.put(keyOf(group, topic, anyQueue), routing.MasterID, Popped, waitsUntil)
}

// Abandon notes that the consumer of a long poll has left.
func (r *Router) Abandon(p *Pull) { r.verdicts.abandon(p.ID.key()) }

// Withdraw ends the long poll of a consumer that has got an answer for another queue. It still counts as reading.
func (r *Router) Withdraw(p *Pull) {
	if n := r.verdicts.get(p.ID.key()); n != 0 {
		r.verdicts.put(p.ID.key(), int64(uint16(n>>8)), n.reason(), time.Time{})
	}
}

func (id PullID) key() queueKey { return keyOf(id.Group, id.Topic, id.Queue) }
