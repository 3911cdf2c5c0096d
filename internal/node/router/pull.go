package router

import (
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/node/offsets"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/pulls"
	"github.com/warmlog/warmlog/routing"
)

// Pull is a pull without an answer. Its owner takes these steps, and repeats them after a long poll:
//
//  1. [Router.Resume], or [Router.Wake] after a long poll
//  2. GetWith of the store's parts, with Request and [Pull.Options]; if that fails, [Router.Refuse]
//  3. [Router.Decide]
type Pull struct {
	// Request has the offset to read from. The router moves it after a reset, and past messages that a filter rejects.
	Request  getmessage.Request
	ID       PullID        // contains the offset that the consumer has requested
	Zone     string        // of the consumer; empty: unknown
	Brokers  routing.Group // that the group reads from
	Stays    bool          // the consumer does not follow suggestions
	Deadline time.Time     // of the long poll; zero: none. At a slave the router shortens it.

	// Mark belongs to the offset of Request. The owner sets it if the consumer has one. Afterwards it describes what
	// this node knew before the read, and has a Reader only in that case.
	Mark positions.Mark
	// IsAtGroup is set if the owner has taken the offset from the group.
	IsAtGroup bool
	// IsUnknown is set if this node cannot judge the mark. The owner must refuse the pull instead of reading.
	IsUnknown bool
	// IsAhead is set if the consumer may have left messages out since its group was moved. It must get no mark.
	IsAhead bool

	Waited bool // a long poll has ended
	Moved  bool // the consumer must continue at another offset than it has requested
	// Outdated is set if the consumer must pull again: by the owner if its filter has changed during the long poll, and
	// by the router if the epoch has changed during the read.
	Outdated bool

	epochs   int64     // of the table of offsets when the offset was checked
	leavesAt time.Time // when it has waited for maxSlaveWait at a slave; zero: it has not begun to
}

// Position returns the position of the pull's group in its queue.
func (p *Pull) Position() offsets.Position {
	return offsets.Position{Topic: p.Request.Topic, Group: p.Request.Group, Queue: p.Request.QueueID}
}

// Options returns how the store reads for the pull.
func (p *Pull) Options() pulls.Options {
	return pulls.Options{IsOwn: true, Fetch: getmessage.Fetch{Movable: !p.Stays}}
}

// Resume notes where the consumer is. If its group was moved, it moves the pull there.
func (r *Router) Resume(p *Pull) {
	p.Mark.Offset = p.Request.Offset
	at, err := r.options.Offsets.Resume(p.Position(), p.Request.Offset, &p.Mark)
	if p.epochs, p.IsUnknown = at.Epochs, err != nil; p.IsUnknown {
		return
	}
	at.Mark.Reader, p.IsAhead = p.Mark.Reader, at.IsAhead
	if p.Mark = at.Mark; p.Mark.Offset != p.Request.Offset {
		p.Request.Offset = p.Mark.Offset
		p.Moved = true
	}
}

// Wake ends the long poll of a pull.
func (r *Router) Wake(p *Pull, w getmessage.Woken) {
	p.Waited = true
	r.Resume(p) // before messages of a new epoch are passed over
	if !p.Outdated && !p.Moved && !p.IsUnknown && (w.Cause == getmessage.Arrived || w.Cause == getmessage.TimedOut) {
		p.Request.Offset = w.Offset
	}
}

// RetryDelay delays answers after which a consumer would repeat its pull in a busy loop, for example at a slave
// because it cannot reach the master.
const RetryDelay = 500 * time.Millisecond

// A slave cannot tell whether its master has more messages: the link may be cut or hang, or its own store may be
// stuck. So a consumer that gets no further at a slave tries the master, whatever the slave knows about it.
const (
	// maxSlaveWait limits a long poll at a slave.
	maxSlaveWait = 2 * time.Second
	// MaxSlaveAnswer is the time after which a slave that has not answered a pull counts as hanging.
	MaxSlaveAnswer = 5 * time.Second
)

// limitWait ends the long poll of a pull at a slave after maxSlaveWait.
func (r *Router) limitWait(p *Pull) {
	if !p.leavesAt.IsZero() || !r.SendsHome() {
		return
	}
	p.leavesAt = time.Now().Add(maxSlaveWait)
	if p.leavesAt.Before(p.Deadline) {
		p.Deadline = p.leavesAt
	}
}

// hasWaitedInVain reports whether a pull has got no message at a slave for maxSlaveWait.
func (p *Pull) hasWaitedInVain(answer routing.Answer) bool {
	return answer.Code != routing.Success && !p.leavesAt.IsZero() && !time.Now().Before(p.leavesAt)
}

// SendsHome reports whether this node is a slave whose rules send the consumers that it cannot serve to the master.
func (r *Router) SendsHome() bool { return r.isAble() && !r.replication.IsMaster() }

func (r *Router) isAble() bool { return r.options.Rules == 0 || r.options.Rules&routing.Able != 0 }

// Verdict is what the owner of a pull does next.
type Verdict struct {
	// Answer contains the public id of the node for the next pull. Only with routing.Success the consumer gets the
	// records.
	routing.Answer
	Waits  bool // do not answer yet, but begin a long poll
	Delays bool // answer after RetryDelay
	// Holds is set if the consumer stays only because the node for its next pull would move it back.
	Holds bool
}

// Decide returns the verdict on a pull that has read a batch, and corrects the batch's NextOffset.
//
// It finds the status of the pull, chooses the node for the next one, and reports a consumer that this node cannot
// serve. Only then does it choose between a long poll and an answer, because a consumer that must leave does not wait.
func (r *Router) Decide(p *Pull, batch *getmessage.Batch) Verdict {
	status := r.statusOf(p, batch)
	answer, reason := r.route(p, batch, status)
	answer, reason = r.routeExpired(p, batch, answer, reason)
	holds := r.mustHold(p, batch, answer) || r.holdsGuarded(p, answer, reason)
	if holds {
		answer.Broker, reason = r.PublicID(), SlaveHandover
		if answer.Broker == routing.MasterID {
			reason = Handover
		}
	}
	r.noteProgress(p, batch, answer)
	leaves := r.reportResult(p, batch, answer)
	if reason == Expired && r.detours.returned.add(p.ID) { // else the consumer has come back, and is delayed
		r.announce()
		leaves = true
	}
	if isEmpty := answer.Code == routing.PullNotFound && !leaves; p.prepareWait(batch, status, isEmpty) {
		if reason == CaughtUp { // it returns only after the long poll
			reason = Waiting
		}
		r.limitWait(p)
		r.verdicts.put(p.ID.key(), answer.Broker, reason, p.Deadline)
		return Verdict{Answer: answer, Waits: true}
	}
	r.verdicts.put(p.ID.key(), answer.Broker, reason, time.Time{})
	repeats := answer.Code == routing.PullRetryImmediately && batch.NextOffset == p.Request.Offset
	return Verdict{Answer: answer, Holds: holds, Delays: repeats && !leaves && r.options.Rules != routing.RocketMQ}
}

// statusOf returns the status of a batch for the rules. If the consumer was moved or its filter has changed, the batch
// does not count, and statusOf sets its NextOffset to where the consumer pulls again.
func (r *Router) statusOf(p *Pull, batch *getmessage.Batch) routing.Status {
	if !p.Moved && p.epochs != r.options.Offsets.Epochs() { // the batch may contain messages of either epoch
		r.Resume(p)
		p.Outdated = true
	}
	switch {
	case p.Moved:
		batch.NextOffset = p.Request.Offset
		return routing.OffsetReset
	case p.Outdated:
		batch.NextOffset = p.ID.Offset
		return routing.NoMatchedMessage
	}
	return routing.Status(batch.Status) // both enumerations have the same order
}

// prepareWait reports whether a pull begins a long poll, and if so moves it past the records that it has rejected.
//
// A pull waits a second time only if its filter has rejected the records that woke it. If more have arrived
// since, they wake it at once. A pull that should move to a slave is answered, because the answer names that slave.
func (p *Pull) prepareWait(batch *getmessage.Batch, status routing.Status, isEmpty bool) bool {
	if !p.Waited {
		return isEmpty && time.Now().Before(p.Deadline)
	}
	rejected := !p.Outdated && status == routing.NoMatchedMessage && batch.NextOffset > p.Request.Offset
	if !rejected || batch.Decision.SuggestSlave || !time.Now().Before(p.Deadline) {
		return false
	}
	p.Request.Offset = batch.NextOffset
	return true
}

// mustHold reports whether the node that an answer names lacks the last change of the consumer's position. Foreign
// nodes have no name here: they know neither resets nor epochs.
func (r *Router) mustHold(p *Pull, batch *getmessage.Batch, answer routing.Answer) bool {
	var target string
	switch isMaster := r.replication.IsMaster(); {
	case p.hasWaitedInVain(answer): // the link may hang, and repeated messages are better than none
	case isMaster && answer.Broker != routing.MasterID:
		target = r.Slave(answer.Broker).Name
	case !isMaster && answer.Broker == routing.MasterID && r.Follows() && Served(p, batch, answer):
		target = r.Master().Name // a moved consumer leaves: its next pull is at the offset that the master expects
	}
	return target != "" && !r.options.Offsets.Agrees(target, p.Position())
}

// Served reports whether a node has continued the queue of a pull, or has nothing more for it.
func Served(p *Pull, batch *getmessage.Batch, answer routing.Answer) bool {
	switch {
	case p.Moved:
		return false
	case answer.Code == routing.PullNotFound:
		return p.Request.Offset == batch.MaxOffset
	case answer.Code == routing.PullRetryImmediately:
		return batch.NextOffset > p.Request.Offset
	}
	return answer.Code == routing.Success
}

// Refuse returns the verdict on a pull that has failed with a code. A slave sends the consumer to the master: see
// detours. If the verdict names routing.NoBroker, the consumer gets the error.
func (r *Router) Refuse(id PullID, code int32) Verdict {
	answer := r.options.Rules.Refuse(r.describe(), code, r.Peers(nil, 0))
	reason := Unserved
	if answer.Broker == routing.NoBroker {
		reason = SlaveFailed
		if r.replication.IsMaster() {
			reason = Failed
		}
	}
	r.verdicts.put(id.key(), answer.Broker, reason, time.Time{})
	if answer.Broker == routing.NoBroker {
		return Verdict{Answer: answer}
	}
	r.reportRefusal(id)
	return Verdict{Answer: answer, Delays: !r.detours.returned.add(id)}
}

// TryMaster reports whether a slave sends the consumer of a pull to the master, although that may be dead. It is for a
// pull that hangs, or that has failed while the slave has no master. A consumer that repeats the pull has not reached
// the master. It gets this slave's own answer then, and tries the master again the next time.
func (r *Router) TryMaster(id PullID) bool {
	if !r.SendsHome() {
		return false
	}
	r.reportRefusal(id)
	if !r.detours.returned.toggle(id) {
		return false
	}
	r.verdicts.put(id.key(), routing.MasterID, Unserved, time.Time{})
	return true
}

// ServesPulls reports whether consumers may read from this node now.
func (r *Router) ServesPulls() bool {
	self := r.describe()
	return !self.Slave || self.SlaveRead
}

// describe returns this node for the rules. A master's store is a slave while it starts. It serves reads then, even if
// reading from slaves is disabled.
func (r *Router) describe() routing.Broker {
	self := routing.Broker{ID: r.PublicID(), Slave: r.store.Role() == getmessage.Slave}
	self.SlaveRead = r.slaveRead.Load() || self.Slave && self.ID == routing.MasterID
	return self
}

// maxReturnBelow limits the unread bytes of a consumer that returns from a slave to the master. After a restart, the
// master has nothing in the page cache, and would send a consumer with many unread bytes back to the slave.
const maxReturnBelow = 1 << 20

// returnBelow returns routing.Broker.ReturnBelow for the pull of a batch.
func returnBelow(batch *getmessage.Batch) int64 {
	return max(min(batch.Decision.Threshold/2, maxReturnBelow), 1)
}

// route returns the code of the answer to a pull, the node for the next one, and the reason for that node.
func (r *Router) route(p *Pull, batch *getmessage.Batch, status routing.Status) (routing.Answer, Reason) {
	self := r.describe()
	self.ReturnBelow = returnBelow(batch)
	pull := routing.Pull{Status: status, Offset: p.Request.Offset, Suggest: batch.Decision.SuggestSlave && !p.Stays}
	var room [8]routing.Peer
	peers := room[:0]
	if self.Slave || pull.Suggest { // otherwise the rules do not use the peers
		peers = r.Peers(peers, batch.Decision.Threshold)
		pull.End = parts.Of(r.store).Ends().Visible
		pull.Next = nextRecord(batch, pull.End)
	}
	if !self.Slave && len(peers) > 0 {
		r.markRefusing(peers, p.ID)
	}
	answer := r.options.Rules.Answer(self, p.Brokers, pull, readerIn(p.Zone), peers)
	c := routed{self: self, group: p.Brokers, pull: pull, peers: peers, answer: answer}
	if self.ID == routing.MasterID && answer.Broker == routing.MasterID && batch.Decision.Fetched {
		return answer, Fetched
	}
	if !self.Slave && p.Stays && batch.Decision.SuggestSlave {
		return answer, OwnDisk
	}
	if self.ID == routing.MasterID {
		return answer, c.masterReason(&batch.Decision)
	}
	return answer, c.slaveReason(Served(p, batch, answer))
}

// readerIn returns the same reader for all consumers of a zone, so that the rules prefer one slave for all backlogs. A
// slave that reads its disk confirms more slowly. Appends do not wait for it as long as another one is idle.
func readerIn(zone string) routing.Reader { return routing.Reader{Zone: zone} }

// nextRecord returns the physical offset of the record that the pull after a batch reads first, or else end.
func nextRecord(batch *getmessage.Batch, end int64) int64 {
	switch {
	case batch.NextOffset >= batch.MaxOffset:
		return end
	case batch.Decision.From == 0: // the policy Distance does not look up the next record
		return end - batch.Decision.Diff
	}
	return batch.Decision.From
}
