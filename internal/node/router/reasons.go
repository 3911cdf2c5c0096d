package router

import (
	"slices"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/routing"
)

// Reason explains which node a consumer reads from. Nodes exchange the numbers, so add new reasons at the end.
type Reason uint8

// The reasons. Their texts are in the table reasons.
const (
	NoPulls Reason = iota

	Resident
	WithinThreshold
	SlaveReadOff
	NoSlave
	SlavesRefuse
	SlavesLack
	LittleLeft
	NothingMatched
	GroupStays
	Handover
	Popped
	Failed
	Starting

	OnDisk
	BeyondThreshold
	GroupLeaves

	Backlog
	NoMaster
	SlaveHandover
	SlaveFailed
	Waiting

	CaughtUp
	Unserved

	SlaveGone
	Unreported

	Expired
	AwaitsKeeper

	Fetched
	OwnDisk

	Consumes
	Direct
	Works
)

// effect is what a verdict does with a consumer.
type effect uint8

const (
	noEffect effect = iota // the reason is not that of a verdict
	masterKeeps
	masterSends
	slaveKeeps
	slaveReturns
)

var reasons = [...]struct {
	effect     effect
	name, text string
}{
	NoPulls: {noEffect, "no-pulls", "no pull in the last " + activeFor.String()},

	Resident:        {masterKeeps, "resident", "nothing has to be read from disk"},
	WithinThreshold: {masterKeeps, "within-threshold", "its distance is within the threshold"},
	SlaveReadOff:    {masterKeeps, "slave-read-off", "far behind, but reading from slaves is off"},
	NoSlave:         {masterKeeps, "no-slave", "far behind, but no slave is connected"},
	SlavesRefuse:    {masterKeeps, "slaves-refuse", "far behind, but the slaves refuse its pulls"},
	SlavesLack:      {masterKeeps, "slaves-lack", "far behind, but the slaves lack its next messages"},
	LittleLeft:      {masterKeeps, "little-left", "too little is left for a change to a slave"},
	NothingMatched:  {masterKeeps, "nothing-matched", "far behind, but its last pull has found no matching message"},
	GroupStays:      {masterKeeps, "group-stays", "far behind, but the group's settings name the master"},
	Handover:        {masterKeeps, "handover", "the slave does not know of a reset or fail-over yet"},
	Popped:          {masterKeeps, "pops", "it pops, and only the master serves pops"},
	Failed:          {masterKeeps, "failed", "its last pull has failed"},
	Starting:        {masterKeeps, "starting", "the master is starting, and sends no consumer to a slave"},

	OnDisk:          {masterSends, "on-disk", "its backlog was not in the master's page cache"},
	BeyondThreshold: {masterSends, "beyond-threshold", "its distance was beyond the master's threshold"},
	GroupLeaves:     {masterSends, "group-leaves", "the group's settings name this slave"},

	Backlog:       {slaveKeeps, "backlog", "the slave keeps it until it has caught up"},
	NoMaster:      {slaveKeeps, "no-master", "the slave has no connection with a master"},
	SlaveHandover: {slaveKeeps, "handover", "the master does not know of a reset or fail-over yet"},
	SlaveFailed:   {slaveKeeps, "failed", "its last pull has failed"},
	Waiting:       {slaveKeeps, "waiting", "it has caught up, and returns to the master after this long poll"},

	CaughtUp: {slaveReturns, "caught-up", "it has caught up, and the slave has returned it"},
	Unserved: {slaveReturns, "unserved", "the slave could not serve it, and has returned it"},

	SlaveGone:  {noEffect, "slave-gone", "it was sent to a slave that is now disconnected, and has not returned"},
	Unreported: {noEffect, "unreported", "no pull here; the master's page shows whether it reads there"},

	Expired:      {masterSends, "expired", "its next messages have expired at the master"},
	AwaitsKeeper: {masterKeeps, "awaits-slave", "a slave that does not answer yet may have its next messages"},

	Fetched: {masterKeeps, "fetched", "the master fetches its backlog from a slave"},
	OwnDisk: {masterKeeps, "own-disk", "far behind, but it cannot move, and no slave supplies its backlog"},

	Consumes: {masterKeeps, "consumes", "its loop of Consume waits for messages, or processes a batch"},
	Direct:   {slaveKeeps, "direct", "it reads the store of this slave directly"},
	Works:    {noEffect, "work-queue", "workers take jobs only at the master"},
}

// String returns the reason in a word.
func (r Reason) String() string { return reasons[r].name }

// Text returns the reason for an operator.
func (r Reason) Text() string { return reasons[r].text }

// effect also accepts the reasons of later releases.
func (r Reason) effect() effect {
	if int(r) >= len(reasons) {
		return noEffect
	}
	return reasons[r].effect
}

// routed is the answer to a pull, with the input of the rules.
type routed struct {
	self   routing.Broker
	group  routing.Group
	pull   routing.Pull
	peers  []routing.Peer
	answer routing.Answer
}

// masterReason explains the answer of a master.
func (c *routed) masterReason(d *getmessage.Decision) Reason {
	hasSlave := slices.ContainsFunc(c.peers, isAlive)
	switch sent := c.answer.Broker != routing.MasterID; {
	case c.self.Slave:
		return Starting
	case sent && !c.pull.Suggest:
		return GroupLeaves
	case sent && !hasSlave: // RocketMQ's rules name slaves that do not exist, and the client stays
		return NoSlave
	case sent && d.Reason == getmessage.NextOnDisk:
		return OnDisk
	case sent:
		return BeyondThreshold
	case !c.pull.Suggest:
		return reasonOfNearness(d)
	case !c.self.SlaveRead:
		return SlaveReadOff
	case c.group.WhenSlow == routing.MasterID:
		return GroupStays
	case !hasSlave:
		return NoSlave
	case !slices.ContainsFunc(c.peers, func(p routing.Peer) bool { return p.Alive && p.Readable }):
		return SlavesRefuse
	case c.pull.Status != routing.Found:
		return NothingMatched
	case c.pull.End-c.pull.Next <= 2*c.self.ReturnBelow || slices.ContainsFunc(c.peers, c.hasTheRest):
		return LittleLeft
	}
	return SlavesLack
}

// reasonOfNearness explains a decision that suggests no slave.
func reasonOfNearness(d *getmessage.Decision) Reason {
	if d.Policy == getmessage.Distance || d.Reason == getmessage.WithinThreshold {
		return WithinThreshold
	}
	return Resident
}

func isAlive(p routing.Peer) bool { return p.Alive }

// hasTheRest reports whether a slave could serve the log from the next record on, nearly to its end.
func (c *routed) hasTheRest(p routing.Peer) bool {
	return p.Alive && p.Readable && p.Start <= c.pull.Next && c.pull.End-p.End <= c.self.ReturnBelow
}

// slaveReason explains the answer of a slave.
func (c *routed) slaveReason(served bool) Reason {
	switch {
	case !slices.ContainsFunc(c.peers, isAlive):
		return NoMaster
	case c.answer.Broker != routing.MasterID:
		return Backlog
	case served:
		return CaughtUp
	}
	return Unserved
}
