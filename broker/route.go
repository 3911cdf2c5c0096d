package broker

import (
	"errors"
	"strconv"
	"time"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/broker/routing"
	"github.com/warmlog/warmlog/getmessage"
)

// maxReturnBelow limits the unread bytes of a consumer that returns from a slave to the master. After a restart, the
// master has nothing in the page cache, and would send a consumer with many unread bytes back to the slave.
const maxReturnBelow = 1 << 20

// retryDelay delays answers after which a consumer would repeat its pull in a busy loop, for example at a slave
// because it cannot reach the master.
const retryDelay = 500 * time.Millisecond

// route returns the code of the answer to a pull, and the broker for the next one.
func (b *Broker) route(p *pullRequest, batch *getmessage.Batch, status routing.Status) routing.Answer {
	self, d := b.routingSelf(), &batch.Decision
	self.ReturnBelow = max(min(d.Threshold/2, maxReturnBelow), 1)
	pull := routing.Pull{Status: status, Offset: p.req.Offset, Suggest: d.SuggestSlave}
	var room [8]routing.Peer
	peers := room[:0]
	if self.Slave || pull.Suggest { // otherwise the rules do not use the peers
		peers = b.peers(peers, d.Threshold)
		pull.End = b.store.Replica().Ends().Visible
		switch pull.Next = d.From; {
		case batch.NextOffset >= batch.MaxOffset:
			pull.Next = pull.End
		case pull.Next == 0: // the policy Distance does not look up the next record
			pull.Next = pull.End - d.Diff
		}
	}
	if !self.Slave && len(peers) > 0 {
		b.markRefusing(peers, p.id)
	}
	reader := routing.Reader{Group: p.req.Group, Topic: p.req.Topic, Zone: p.zone} // one slave for all queues
	to := b.o.Rules.Answer(self, p.settings.brokers, pull, reader, peers)
	if !self.Slave && to.Broker != routing.MasterID {
		b.expectAt(to.Broker, p.id, batch.NextOffset)
	}
	return to
}

// routingSelf describes this broker. A broker with the id of a master may be a slave while it starts. It serves reads
// then, even if reading from slaves is disabled.
func (b *Broker) routingSelf() routing.Broker {
	s := routing.Broker{ID: b.brokerID(), Slave: b.store.Role() == getmessage.Slave}
	s.SlaveRead = !b.o.NoSlaveRead || s.Slave && s.ID == routing.MasterID
	return s
}

// refusePull answers a pull that failed. A slave sends the consumer to the master instead: see detours.
func (b *Broker) refusePull(ticket remoting.Ticket, id pullID, err error) {
	answer := &remoting.Command{}
	protocol.SetError(answer, err)
	delay := errors.Is(err, errNoSQL) // pull consumers retry at once
	if to := b.o.Rules.Refuse(b.routingSelf(), answer.Code, b.peers(nil, 0)); to.Broker != routing.NoBroker {
		answer.Code, answer.Fields = to.Code, pullFields(to, id.offset, id.offset, id.offset, 0, 0)
		b.reportRefusal(id)
		delay = !b.detours.returned.add(id)
	}
	if !delay {
		_ = ticket.Answer(answer) // fails if the client has left
		return
	}
	b.runAsync(ticket, func() {
		pause(b.ctx, retryDelay)
		_ = ticket.Answer(answer) // fails if the client has left
	})
}

// pullFields returns the fields of an answer to a pull: offsets of the queue, and flags of the topic and the group.
func pullFields(to routing.Answer, next, low, high int64, topic, group int32) remoting.Fields {
	return remoting.Fields{
		{Name: "suggestWhichBrokerId", Value: strconv.FormatInt(to.Broker, 10)},
		{Name: "nextBeginOffset", Value: strconv.FormatInt(next, 10)},
		{Name: "minOffset", Value: strconv.FormatInt(low, 10)},
		{Name: "maxOffset", Value: strconv.FormatInt(high, 10)},
		{Name: "topicSysFlag", Value: strconv.Itoa(int(topic))},
		{Name: "groupSysFlag", Value: strconv.Itoa(int(group))},
	}
}
