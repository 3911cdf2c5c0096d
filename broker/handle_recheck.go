package broker

import (
	"strconv"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/node/journal"
	"github.com/warmlog/warmlog/message"
)

// recheck handles RESUME_CHECK_HALF_MESSAGE: the master asks the producers again about an abandoned transaction.
// RocketMQ 4.9 sends no topic.
func (b *Broker) recheck(r *remoting.Request, _ *remoting.Command) error {
	if err := b.requireMaster(); err != nil {
		return err
	}
	v, err := b.recordOfID(r)
	if err != nil {
		return err
	}
	switch topic, _ := r.Fields.Get("topic"); topic {
	case "", protocol.HalfTopic, protocol.AbandonedTopic, string(v.Property(journal.PropTopic)):
		return b.transactions.Recheck(b.ctx, &v)
	default:
		return protocol.Refuse(remoting.InvalidParameter, "the message is not of a transaction in topic %.255q", topic)
	}
}

// recordOfID returns the record that the field msgId names, if the user of the request has the permission for it.
func (b *Broker) recordOfID(r *remoting.Request) (message.View, error) {
	id, _ := r.Fields.Get("msgId")
	offset, err := strconv.ParseInt(id[max(len(id)-16, 0):], 16, 64) // the address of a broker precedes it
	if err != nil {
		return message.View{}, protocol.Refuse(remoting.InvalidParameter, "field msgId is %.60q, not a message id", id)
	}
	return b.readRecord(r, offset, lookupPatience)
}
