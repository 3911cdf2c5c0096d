package routing

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// Rules are this project's improvements of RocketMQ's routing. Combine them with |. The zero value means all of them.
type Rules uint8

const (
	// Able: consumers are not sent to a slave that is dead, must not be read, or lacks the next messages. A slave that
	// cannot serve a consumer sends it to the master, even to one that seems dead: only the connection between the
	// brokers may have failed. RocketMQ suggests slaves that may not exist, and consumers stay with a slave that
	// refuses them.
	Able Rules = 1 << iota
	// Share: each slave can get consumers, and different [Reader]s are distributed over the slaves. RocketMQ sends all
	// of them to the slave with one id.
	Share
	// Near: with Share, slaves in the zone of the consumer are preferred.
	Near
	// Hold: a slave holds pulls that find nothing, and keeps the consumers that it serves while there is no master.
	// RocketMQ lets them retry immediately.
	Hold
	// Steady: consumers do not alternate between master and slave. A consumer at a slave returns to the master when at
	// most Broker.ReturnBelow bytes are left to read. A consumer is sent to a slave only if its last pull found
	// messages, and the slave has more than twice that for it.
	Steady
	// RocketMQ disables all of these rules: [RocketMQ5] answers.
	RocketMQ
)

var ruleNames = []string{"able", "share", "near", "hold", "steady", "rocketmq"}

// ParseRules parses the names of rules, separated by commas. "balanced" means all of them.
func ParseRules(names string) (r Rules, err error) {
	if names == "balanced" {
		return 0, nil
	}
	for name := range strings.SplitSeq(names, ",") {
		i := slices.Index(ruleNames, name)
		if i < 0 {
			return 0, fmt.Errorf("unknown rule %q: use balanced, or some of %s", name, strings.Join(ruleNames, ","))
		}
		r |= 1 << i
	}
	return r, nil
}

func (r Rules) has(rule Rules) bool { return r == 0 || r&rule != 0 }

// Peer is another broker with the same name, as the answering broker knows it.
type Peer struct {
	ID       int64
	Alive    bool
	Readable bool
	// Start and End are the physical offsets of the part of the log that the peer has. A new RocketMQ slave starts with
	// the segment that was its master's last one.
	Start, End int64
	// ReturnBelow is the threshold at which the peer returns consumers to the master, if it is larger than
	// Broker.ReturnBelow. RocketMQ slaves use a fraction of their memory.
	ReturnBelow int64
	Zone        string // empty: unknown

}

// Reader identifies the consumer that pulls, and its queue. With [Share], equal readers get the same slave. Leave
// QueueID 0 to keep the queues of a topic together: their records alternate in the log, so several slaves would read
// the same bytes. The nodes and brokers of warmlog set only Zone. All backlogs then prefer one slave, so that the
// others confirm appends quickly.
type Reader struct {
	Group, Topic string
	QueueID      int32
	Zone         string // empty: unknown
}

// AnySlave is RocketMQ's default for WhenSlow. It leaves the choice of the slave to [Share].
const AnySlave = 1

// Answer returns the answer to a pull. peers are the other brokers with the same name; a master needs them only if
// p.Suggest is set. With all rules:
//
//	role    master  pull                    code          id
//	master          found, and Suggest      success       a slave for the consumer; 0 if none can serve it
//	master          other                   by status     0
//	slave   alive   more than ReturnBelow   by status     own
//	slave   alive   no more                 by status     0
//	slave   alive   nothing yet             not found     0, after the long poll
//	slave   alive   nothing yet, and behind retry         0: the master has more than ReturnBelow beyond the slave
//	slave   alive   offset too small        retry         0: the master may have the message
//	slave   any     progress was reset      offset moved  own; 0 if the master is alive
//	slave   dead    found, or not matched   by status     own
//	slave   dead    nothing yet             not found     0, after the long poll
//	slave   dead    offset too small        retry         0; offset moved and own with OffsetCheck
//
// A slave that must not be read answers as described at [Rules.Refuse].
//
// A consumer that is sent away with "retry" and returns to the same slave cannot reach the master. Delay such answers
// to avoid a busy loop. Limit the long polls at a slave to a few seconds: the master may have messages that never reach
// the slave. The group's BrokerID has an effect only with [RocketMQ].
func (r Rules) Answer(b Broker, g Group, p Pull, reader Reader, peers []Peer) Answer {
	if r == RocketMQ {
		return RocketMQ5(b, g, p)
	}
	g.BrokerID = MasterID
	if b.ReturnBelow == 0 {
		b.ReturnBelow = 1 << 20
	}
	if b.Slave {
		return r.atSlave(b, g, p, peers)
	}
	if r.has(Steady) && p.Status != Found {
		p.Suggest = false
	}
	a := RocketMQ5(b, g, p)
	if a.Broker != MasterID {
		a.Broker = r.slave(a.Broker, b, p, reader, peers)
	}
	return a
}

func (r Rules) atSlave(b Broker, g Group, p Pull, peers []Peer) Answer {
	a, master := RocketMQ5(b, g, p), masterOf(peers)
	unserved := b.ID // the broker for a consumer that gets no further here
	if master != nil || r.has(Able) {
		unserved = MasterID
	}
	switch {
	case !b.SlaveRead:
		return r.Refuse(b, a.Code, peers)
	case p.Status == Found || p.Status == NoMatchedMessage || p.Status == MessageWasRemoving:
		if r.has(Share) && a.Broker != MasterID {
			a.Broker = b.ID // the consumer already has a slave
		}
		if r.has(Steady) {
			a.Broker = MasterID
			if p.End-p.Next > b.ReturnBelow {
				a.Broker = b.ID
			}
		}
		if r.has(Hold) && master == nil {
			a.Broker = b.ID
		}
		return a
	case !r.has(Hold):
		return a
	case p.Status == OffsetReset && master != nil:
		return Answer{PullOffsetMoved, MasterID}
	case p.Status == OffsetReset: // with another code, the consumer would commit its old offset again
		return Answer{PullOffsetMoved, b.ID}
	case master != nil && (p.Status == OffsetTooSmall || r.has(Able) && master.End-p.End > b.ReturnBelow):
		return Answer{PullRetryImmediately, MasterID}
	case p.Status != OffsetTooSmall: // the slave may lack messages that the master has
		return Answer{PullNotFound, unserved}
	case b.OffsetCheck:
		return Answer{PullOffsetMoved, b.ID}
	default:
		return Answer{PullRetryImmediately, unserved}
	}
}

// Refuse returns the answer to a pull that failed with an error code. Consumers stay with a slave that refuses them,
// although the master may serve them. With the rule Able, the slave sends them to the master instead.
func (r Rules) Refuse(b Broker, code int32, peers []Peer) Answer {
	if r.has(Able) && b.Slave && masterOf(peers) != nil {
		return Answer{PullRetryImmediately, MasterID}
	}
	return Answer{code, NoBroker}
}

// masterOf returns the master, or nil if it is dead or unknown.
func masterOf(peers []Peer) *Peer {
	if i := slices.IndexFunc(peers, func(p Peer) bool { return p.ID == MasterID && p.Alive }); i >= 0 {
		return &peers[i]
	}
	return nil
}

// slave returns the slave for a reader, or MasterID if none can serve it. The configured slave of the group is
// preferred. Otherwise the choice is by rendezvous hashing: if a slave joins or leaves, only its own readers move.
func (r Rules) slave(configured int64, b Broker, p Pull, reader Reader, peers []Peer) int64 {
	if !r.has(Able) && !r.has(Share) {
		return configured
	}
	best, bestIsNear, highest := int64(MasterID), false, uint64(0)
	for _, peer := range peers {
		unread := peer.End - p.Next // bytes that the peer has for the reader
		switch {
		case peer.ID == MasterID:
		case r.has(Able) && !(peer.Alive && peer.Readable && peer.Start <= p.Next && unread > 0):
		case r.has(Steady) && unread <= 2*max(b.ReturnBelow, peer.ReturnBelow):
		case peer.ID == configured && (configured != AnySlave || !r.has(Share)):
			return configured
		case r.has(Share):
			near, weight := r.has(Near) && reader.Zone != "" && peer.Zone == reader.Zone, reader.weight(peer.ID)
			if near && !bestIsNear || near == bestIsNear && weight >= highest {
				best, bestIsNear, highest = peer.ID, near, weight
			}
		}
	}
	return best
}

// weight returns the hash of the reader and a slave.
func (r Reader) weight(id int64) uint64 {
	b := make([]byte, 0, 128)
	b = append(append(append(append(b, r.Group...), 0), r.Topic...), 0)
	b = binary.BigEndian.AppendUint32(b, uint32(r.QueueID))
	return xxhash.Sum64(binary.BigEndian.AppendUint64(b, uint64(id)))
}
