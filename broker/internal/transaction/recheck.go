package transaction

import (
	"bytes"
	"cmp"
	"context"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/internal/quota"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/node/journal"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// Recheck opens an abandoned transaction again, with all its checks. named is its message in protocol.AbandonedTopic,
// or its half message. Recheck does nothing if it has opened the transaction before, and fails if that has ended.
//
// One write settles the abandoned message and adds a copy under the offsets of the original. So a late decision and one
// after a check end the same transaction, and its message is delivered once.
func (c *Coordinator) Recheck(ctx context.Context, named *message.View) error {
	c.ending <- struct{}{}
	defer func() { <-c.ending }()
	if err := c.resume(ctx, work.Class{}); err != nil {
		return err
	}
	abandoned, half, err := c.findForRecheck(ctx, named)
	if err != nil {
		return err
	}
	if err := c.owners.Take(quota.Charge{Amount: 1}, c.Count()); err != nil {
		return unavailable(err)
	}
	class := work.Class{Origin: work.Accepted}
	return c.o.Journal.Commit(ctx, class, func(st *journal.State) error {
		if _, open := st.Table(copies).Get(half.PhysicalOffset()); open {
			return nil
		}
		switch done, err := isSettled(st, abandoned.PhysicalOffset()); {
		case err != nil:
			return err
		case done:
			return protocol.Refuse(remoting.IllegalOperation,
				"the transaction has ended, or has a newer message in %s", protocol.AbandonedTopic)
		case half.PhysicalOffset() < st.Generation(realQueue(half)):
			return protocol.Refuse(remoting.IllegalOperation, "the topic of the transaction was deleted")
		}
		row := journal.Row{ID: half.PhysicalOffset(), Value: half.PhysicalOffset(), Due: c.o.Store.Now().UnixMilli()}
		attach := journal.Change{Op: journal.Attach, Key: copies, Row: row}
		return st.Write(ctx, class, half.copy(), attach, settlement(abandoned.PhysicalOffset()))
	})
}

// findForRecheck returns the abandoned message that a record stands for, and its half message.
func (c *Coordinator) findForRecheck(ctx context.Context, named *message.View) (*message.View, *halfMessage, error) {
	notAbandoned := protocol.Refuse(remoting.InvalidParameter,
		"the message at offset %d is not of a transaction in %s", named.PhysicalOffset(), protocol.AbandonedTopic)
	topic := string(named.Topic())
	if topic != protocol.AbandonedTopic && topic != protocol.HalfTopic {
		return nil, nil, notAbandoned
	}
	v, err := c.readRecord(ctx, topic, named.QueueOffset())
	if err != nil {
		return nil, nil, err
	}
	if !bytes.Equal(v.Raw(), named.Raw()) { // a part of a body
		return nil, nil, notAbandoned
	}
	if topic == protocol.HalfTopic {
		half := &halfMessage{View: v, offset: v.QueueOffset(), physical: v.PhysicalOffset(), stored: v.StoreTimestamp()}
		if v, err = c.findAbandoned(ctx, half); v == nil {
			return nil, nil, cmp.Or(err, notAbandoned)
		}
	}
	half := originalOf(v)
	if v.Property(journal.PropSource) == nil { // a RocketMQ broker has abandoned it, and has not noted the original
		half.physical = v.PhysicalOffset()
	}
	return v, half, nil
}
