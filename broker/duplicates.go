package broker

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/internal/traffic"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication"
)

// With Options.Store.Deduplication the store finds the retries of producers by their unique keys and bodies. This file
// has what the broker adds: which messages of clients share both without being retries, and the answer to a retry.
//
// Bodies are compared as they were sent, so a message that is compressed differently the second time is stored again.
// The retry of a consumer and a dead letter are never duplicates.

// clientMark is the property by which the store tells the messages of clients from those that the embedding program
// appends, whose bodies it does not compare. Each stored message of a client has it, also in a store of RocketMQ.
const clientMark = protocol.PropCluster

func (b *Broker) deduplicates() bool { return b.o.Store.Deduplication.Window > 0 }

// ensureClientMark adds clientMark to a message of a client that lacks it.
func (b *Broker) ensureClientMark(m *message.Message) {
	if b.deduplicates() && protocol.Property(m.Properties, clientMark) == "" {
		m.Properties = protocol.WithProperty(m.Properties, clientMark, b.o.Cluster)
	}
}

// isKeyTaken reports whether the append of a message would be a duplicate now.
func (b *Broker) isKeyTaken(m *message.Message) bool {
	return b.deduplicates() && m.Validate(false) == nil && b.parts.FindDuplicate(m) != nil
}

// exemptResent lets the store accept a message that a client has read, and sends again with its key: mqadmin's resend,
// a dead letter that returns to its topic, or a consumer's own way to retry. It counts as consumed before, which the
// store never takes for a duplicate. properties are those of the request.
func (b *Broker) exemptResent(m *message.Message, properties string) {
	if !b.deduplicates() || !protocol.WasStored(properties) {
		return
	}
	b.ensureClientMark(m) // a message of a batch inherits it only later
	if b.isKeyTaken(m) {
		m.ReconsumeTimes = 1
	}
}

// separateKeys gives a key of its own to each message of a batch that has none, or that of an earlier one. The new key
// depends only on the request, so a retry gets it again. Without a key of the batch there is nothing to derive it from.
func separateKeys(all []*message.Message, batchKey string) {
	seen := make(map[string]bool, len(all))
	for i, m := range all {
		key := protocol.Property(m.Properties, message.PropUniqueKey)
		if key != "" && !seen[key] {
			seen[key] = true
			continue
		}
		if key == "" {
			key = batchKey
		}
		if key != "" {
			sum := sha256.Sum256(fmt.Appendf(nil, "%d %s", i, key))
			m.Properties = protocol.WithProperty(m.Properties, message.PropUniqueKey, fmt.Sprintf("%X", sum[:16]))
		}
	}
}

func isDuplicate(a warmlog.Appended) bool { return a.Duplicate }

// withoutDuplicates returns the places of the messages that an append has written. It does not change its argument.
func withoutDuplicates(stored []warmlog.Appended) []warmlog.Appended {
	if !slices.ContainsFunc(stored, isDuplicate) {
		return stored
	}
	return slices.DeleteFunc(slices.Clone(stored), isDuplicate)
}

// answerRetry is answer for a send with duplicates. It blocks.
func (p *pendingSend) answerRetry(stored []warmlog.Appended, err error) {
	b := p.b
	if err != nil && !errors.Is(err, replication.ErrNotHeld) {
		p.answer(stored, err)
		return
	}
	refusal := b.adoptOriginals(p.conn, &p.sendRequest, stored)
	if refusal == nil && p.kind == traffic.KindTransaction {
		refusal = b.transactions.CheckRetry(b.ctx, stored[0], p.topic, p.uniqueKey)
	}
	if refusal != nil {
		p.refuse(refusal)
		return
	}
	p.answer(stored, err)
}

// adoptOriginals changes a send with duplicates, so that it gets the answer of the first send. That may have gone to
// another queue and another master, and has set the time of a timer. It reads the log.
func (b *Broker) adoptOriginals(conn *remoting.Conn, s *sendRequest, stored []warmlog.Appended) error {
	if !b.reading.acquire(conn) {
		return remoting.ErrClosed
	}
	defer b.reading.release()
	s.queue, s.due, s.ids = stored[0].QueueID, 0, b.idsOf(stored)
	for i, place := range stored {
		if !place.Duplicate {
			continue
		}
		v, _, err := b.store.Record(place.PhysicalOffset, nil)
		if errors.Is(err, warmlog.ErrBeyond) && !s.batch {
			v, err = b.readHidden(place.PhysicalOffset)
		}
		if err != nil { // the place is known nevertheless
			continue
		}
		s.ids[i] = v.ID()
		if s.kind == traffic.KindTransaction && string(v.Topic()) != protocol.HalfTopic {
			return protocol.Refuse(remoting.MessageIllegal,
				"the unique key %.50q belongs to a message without a transaction: send a new message", s.uniqueKey)
		}
		if !s.batch && string(v.Topic()) == warmlog.JournalTopic {
			s.due = max(protocol.IntProperty(&v, protocol.PropTimerDue), 0)
		}
	}
	return nil
}

// readHidden reads a record that too few slaves have confirmed.
func (b *Broker) readHidden(physical int64) (message.View, error) {
	for v, err := range b.parts.Queues.Hidden(b.ctx, physical) {
		if err != nil {
			return message.View{}, err
		}
		if v.PhysicalOffset() == physical {
			return message.ViewOf(slices.Clone(v.Raw())), nil
		}
		break
	}
	return message.View{}, warmlog.ErrGone
}
