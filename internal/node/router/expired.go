package router

import (
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/routing"
)

// The logs of a group begin at different offsets: a node has joined late, or has other limits. So a message that has
// expired at the master can still be at a slave. The rule: only the node whose log begins first moves a consumer past
// expired messages. If that is a slave, it is the keeper.
//
//	master       sends a pull below its queue to the keeper, and announces where the keeper's log begins
//	keeper       serves the pull or moves it, and keeps the consumer until the master has its next message
//	other slave  sends a pull below its queue to the master, as always
//
// Only the master chooses the keeper, so nodes disagree only until its Info has arrived.

const (
	// reconnectGrace is how long a node without a connection still counts as running. Slaves connect again after each
	// change of the epoch.
	reconnectGrace = 5 * time.Second
	// maxDetour is how long the master sends a consumer to a keeper that does not serve it. RocketMQ's clients can need
	// 30 s to learn of a slave.
	maxDetour = 40 * time.Second
)

// expiries is what a master remembers to choose a keeper, and to give up on it.
type expiries struct {
	mu        sync.Mutex
	followed  time.Time            // when this node last did not lead; guarded by mu
	connected map[string]time.Time // when each slave last had a connection, by name; guarded by mu
	sent      map[PullID]repeats   // the pulls that were sent to a keeper; guarded by mu
}

// repeats are the times at which a pull has arrived at the master.
type repeats struct{ first, last time.Time }

// refresh records the role and the connections of this node, and forgets the pulls that were not repeated.
func (e *expiries) refresh(now time.Time, leads bool, others []replication.Other) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !leads {
		e.followed, others = now, nil
	}
	for _, other := range others {
		e.connected[other.Name] = now
	}
	maps.DeleteFunc(e.connected, func(_ string, at time.Time) bool { return now.Sub(at) > reconnectGrace })
	maps.DeleteFunc(e.sent, func(_ PullID, r repeats) bool { return now.Sub(r.last) > activeFor })
}

// mayReturn reports whether a slave without a connection still counts as running.
func (e *expiries) mayReturn(now time.Time, name string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return now.Sub(e.followed) < reconnectGrace || now.Sub(e.connected[name]) < reconnectGrace
}

// isInVain records that a pull is sent to a keeper, and reports whether that has not helped for maxDetour. served: the
// keeper has recently served the pull's group in its queue.
func (e *expiries) isInVain(now time.Time, id PullID, served bool) bool {
	id.Client = netip.AddrPortFrom(id.Client.Addr(), 0) // the client may connect again
	e.mu.Lock()
	defer e.mu.Unlock()
	r, known := e.sent[id]
	if !known || served {
		r.first = now
	}
	if known || len(e.sent) < maxRefusals {
		e.sent[id] = repeats{r.first, now}
	}
	return now.Sub(r.first) >= maxDetour
}

// Earlier is a running slave whose log begins before that of its master.
type Earlier struct {
	Info
	id        int64 // public
	Connected bool
	// IsKeeper is set if consumers are sent there for the messages that the master lacks.
	IsKeeper bool
}

// Earlier returns the keeper of this master. Without one, it returns a slave that consumers cannot be sent to, although
// its log begins earlier. ok is false if there is neither, or if this node does not lead.
func (r *Router) Earlier() (best Earlier, ok bool) {
	known := r.others.known()
	if len(known) == 0 || !r.Leads() {
		return best, false
	}
	start, nodes := r.store.Replica().Ends().Min, r.replication.Others(nil)
	sends := r.slaveRead.Load() && r.isAble()
	for id, info := range known {
		if info.Start >= start || info.Name == r.options.Name {
			continue
		}
		one := Earlier{Info: info, id: r.SlaveID(id), IsKeeper: sends && info.Readable && info.Keeps}
		_, one.Connected = info.foreignEnd(nodes)
		if info.Host == "" {
			one.Connected = slices.ContainsFunc(nodes, func(n replication.Other) bool { return n.Name == info.Name })
		}
		if (one.Connected || r.expiries.mayReturn(time.Now(), info.Name)) && (!ok || one.isBetterThan(&best)) {
			best, ok = one, true
		}
	}
	return best, ok
}

func (e *Earlier) isBetterThan(other *Earlier) bool {
	switch {
	case e.IsKeeper != other.IsKeeper:
		return e.IsKeeper
	case e.Start != other.Start:
		return e.Start < other.Start
	case e.Connected != other.Connected:
		return e.Connected
	}
	return e.id < other.id
}

// BeginsFirst reports whether no node that consumers can be sent to has older messages than this one.
func (r *Router) BeginsFirst() bool {
	if r.replication.IsMaster() {
		slave, _ := r.Earlier()
		return r.Leads() && !slave.IsKeeper
	}
	keeperStart := r.Master().KeeperStart
	return keeperStart != nil && r.Follows() && r.store.Replica().Ends().Min <= *keeperStart
}

// HasOldest reports whether the messages that have expired at this node are gone for consumers. Unlike BeginsFirst it
// also holds for a slave whose log begins with that of its master.
func (r *Router) HasOldest() bool {
	if r.replication.IsMaster() {
		return r.BeginsFirst()
	}
	master := r.Master()
	oldest := master.Start
	if master.KeeperStart != nil {
		oldest = *master.KeeperStart
	}
	return r.store.Replica().Ends().Min <= oldest
}

// routeExpired applies the rule of this file to the answer of the other rules. It corrects the batch's NextOffset.
func (r *Router) routeExpired(
	p *Pull, batch *getmessage.Batch, answer routing.Answer, reason Reason,
) (routing.Answer, Reason) {
	isBelow := batch.Status == getmessage.OffsetTooSmall
	switch {
	case p.Moved || p.Outdated:
	case r.store.Role() == getmessage.Master:
		if isBelow {
			return r.sendToKeeper(p, batch, answer, reason)
		}
	case !r.SendsHome():
	case isBelow && r.BeginsFirst():
		batch.NextOffset = batch.MinOffset
		return routing.Answer{Code: routing.PullOffsetMoved, Broker: r.PublicID()}, Backlog
	case reason == CaughtUp && batch.NextOffset < batch.MaxOffset:
		if nextRecord(batch, r.store.Replica().Ends().Visible) < r.Master().Start {
			return routing.Answer{Code: answer.Code, Broker: r.PublicID()}, Backlog
		}
	}
	return answer, reason
}

// sendToKeeper is routeExpired for a pull below the queue of a master.
func (r *Router) sendToKeeper(
	p *Pull, batch *getmessage.Batch, moved routing.Answer, reason Reason,
) (routing.Answer, Reason) {
	slave, ok := r.Earlier()
	if !ok {
		return moved, reason
	}
	now := time.Now()
	served := slave.Verdicts != nil && findNote(slave.Verdicts.Notes, p.ID.key()).isServed()
	var why string
	switch {
	case !slave.IsKeeper:
		why = "reading from slaves is off, the routing lacks the rule able, or the slave runs an earlier release"
	case r.expiries.isInVain(now, p.ID, served):
		why = "the consumer does not reach the slave, or is refused there"
	case !slave.Connected:
		batch.NextOffset = p.Request.Offset
		return routing.Answer{Code: routing.PullRetryImmediately, Broker: routing.MasterID}, AwaitsKeeper
	default:
		batch.NextOffset = p.Request.Offset
		return routing.Answer{Code: routing.PullRetryImmediately, Broker: slave.id}, Expired
	}
	r.warnSkipped(p.Position(), p.Request.Offset, batch.MinOffset, slave, why)
	return moved, reason
}

// isServed reports whether a slave has recently served a consumer.
func (n note) isServed() bool {
	return n&noteIdle == 0 && (n.reason() == Backlog || n.reason() == CaughtUp)
}
