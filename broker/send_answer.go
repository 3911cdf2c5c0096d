package broker

import (
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/internal/traffic"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/broker/advice"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/schedule"
)

// pendingSend is a send without an answer.
type pendingSend struct {
	sendRequest
	b        *Broker
	ticket   remoting.Ticket
	conn     *remoting.Conn
	appended func([]warmlog.Appended) // ends the reservation of a transaction; otherwise nil
	single   [1]warmlog.Appended      // saves completeOne an allocation
}

// completeOne is complete for a single message.
func (p *pendingSend) completeOne(stored parts.Appended, err error) {
	p.single[0] = warmlog.Appended(stored)
	p.complete(p.single[:], err)
}

// complete answers a send with the result of its append. It does not block.
func (p *pendingSend) complete(stored []warmlog.Appended, err error) {
	b := p.b
	if p.appended != nil {
		p.appended(withoutDuplicates(stored))
	}
	repeats := slices.ContainsFunc(stored, isDuplicate)
	uncovered := p.kind == traffic.KindTransaction && !b.transactions.IsCovered()
	if !p.newTopic && !uncovered && !repeats {
		p.answer(stored, err)
		return
	}
	b.work.Go(func() { // waits for the journal, or for the disk and name servers
		if uncovered {
			b.transactions.Cover(b.ctx)
		}
		if p.newTopic {
			b.cluster.AwaitTopics(b.ctx)
		}
		if repeats {
			p.answerRetry(stored, err)
			return
		}
		p.answer(stored, err)
	})
}

// finish sends the answer, and reports that to the forwarder.
func (p *pendingSend) finish(answer *remoting.Command) {
	p.b.countAnswer(&p.sendRequest, answer.Code)
	_ = p.ticket.Answer(answer) // fails if the client has left
	p.b.forwarder.Done()
}

// refuse answers a send that the broker does not accept.
func (p *pendingSend) refuse(err error) {
	answer := remoting.Command{Fields: traceFields()}
	protocol.SetError(&answer, err)
	p.finish(&answer)
}

// answer answers a send after its append. It names the queue of the request, even if the message was redirected.
func (p *pendingSend) answer(stored []warmlog.Appended, err error) {
	b, fields := p.b, traceFields()
	code, remark := sendCode(stored, err), ""
	if err != nil {
		remark = advice.ForBroker(err.Error())
	}
	if len(stored) == 0 || err != nil && code != remoting.FlushSlaveTimeout {
		p.finish(&remoting.Command{Code: code, Remark: remark, Fields: fields})
		return
	}
	if written := withoutDuplicates(stored); len(written) > 0 {
		b.traffic.AddSend(p.topic, p.kind, written)
	}
	b.traffic.AddDead(p.dead.Topic, p.dead.Group)
	if p.ids == nil {
		p.ids = b.idsOf(stored)
	}
	fields = append(fields,
		remoting.Field{Name: "msgId", Value: strings.Join(p.ids, ",")},
		remoting.Field{Name: "queueId", Value: strconv.Itoa(int(p.queue))},
		remoting.Field{Name: "queueOffset", Value: strconv.FormatInt(stored[0].QueueOffset, 10)})
	if p.uniqueKey != "" {
		fields = append(fields, remoting.Field{Name: "transactionId", Value: p.uniqueKey})
	}
	if p.due != 0 {
		handle := recallHandle{p.topic, b.o.Name, p.due, p.uniqueKey}
		fields = append(fields, remoting.Field{Name: "recallHandle", Value: handle.String()})
	}
	p.finish(&remoting.Command{Code: code, Remark: remark, Fields: fields})
}

// sendCode returns the code of the answer to a send.
func sendCode(stored []warmlog.Appended, err error) int32 {
	switch {
	case err == nil:
		return remoting.Success
	case errors.Is(err, replication.ErrNotHeld) && (len(stored) == 0 || stored[0].Size == 0):
		return remoting.ServiceNotAvailable // a timer has waited for earlier ones
	case errors.Is(err, replication.ErrNotHeld): // the message is stored
		return remoting.FlushSlaveTimeout
	case errors.Is(err, warmlog.ErrInvalid):
		return remoting.MessageIllegal
	case errors.Is(err, warmlog.ErrNoSpace), errors.Is(err, warmlog.ErrFailed), errors.Is(err, warmlog.ErrClosed),
		errors.Is(err, replication.ErrStarting):
		return remoting.ServiceNotAvailable // producers try another broker
	case errors.Is(err, warmlog.ErrBusy), errors.Is(err, warmlog.ErrRole), errors.Is(err, schedule.ErrFull):
		return remoting.ServiceNotAvailable // 4.9 producers give up after SystemBusy
	}
	return remoting.SystemError
}

// idsOf returns the ids of messages that this broker has stored.
func (b *Broker) idsOf(stored []warmlog.Appended) []string {
	ids := make([]string, len(stored))
	for i := range stored {
		ids[i] = message.ID(b.host, stored[i].PhysicalOffset)
	}
	return ids
}

// idBytes returns the size of an id in the answer to a batch: address, port and offset in hexadecimal, and a comma.
func (b *Broker) idBytes() int64 { return int64(2*(b.host.Addr().BitLen()/8+4+8) + 1) }

// region is the region of all messages. Clients without it do not trace messages.
const region = "DefaultRegion"

// traceFields returns the fields that clients need to trace messages.
func traceFields() remoting.Fields {
	return append(make(remoting.Fields, 0, 6),
		remoting.Field{Name: protocol.PropRegion, Value: region},
		remoting.Field{Name: protocol.PropTraced, Value: "true"})
}
