package transaction

import (
	"context"
	"fmt"
	"slices"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/node/journal"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// An abandoned transaction has no row in the journal: its message in protocol.AbandonedTopic is found by its key. So
// any number of them can wait for a late decision, until retention deletes their messages. That includes those of
// RocketMQ brokers.

// settled has the abandoned messages that must not be delivered any more. ID is their physical offset in
// protocol.AbandonedTopic. The row prunedRow has as its Value the offset below which the other rows were deleted.
var settled = journal.Key{Kind: journal.Completed, Group: leaseGroup, Topic: protocol.AbandonedTopic}

const prunedRow = -1

// unknownOffset is the queue offset of a half message whose abandoned message lacks propCopyOf.
const unknownOffset = -1

// abandoned returns the message for protocol.AbandonedTopic. It has propCopyOf if its properties have room for that.
func (h *halfMessage) abandoned() *message.Message {
	m := h.message()
	m.Topic, m.QueueID = protocol.AbandonedTopic, 0
	h.setAsSource(m)
	h.setAsOriginal(m)
	if m.Validate(true) != nil {
		m.Properties = protocol.WithoutProperties(m.Properties, propCopyOf)
	}
	return m
}

// originalOf returns the half message that this broker has abandoned with a record.
func originalOf(v *message.View) *halfMessage {
	half := &halfMessage{View: v, physical: protocol.IntProperty(v, journal.PropSource), isCopy: true}
	if _, err := fmt.Sscanf(string(v.Property(propCopyOf)), copyOfFormat, &half.offset, &half.stored); err != nil {
		half.offset, half.stored = unknownOffset, v.StoreTimestamp()
	}
	return half
}

// readAbandoned returns the half message of a decision from its abandoned message, or nil if there is none.
func (c *Coordinator) readAbandoned(ctx context.Context, class work.Class, d *Decision) (*halfMessage, error) {
	// Only a message below the high watermark is found.
	j := c.o.Journal
	if err := j.Commit(ctx, class, func(*journal.State) error { return nil }); err != nil {
		return nil, err
	}
	for _, key := range slices.Compact([]string{d.TransactionID, d.MessageID}) {
		v, err := c.findNewest(ctx, protocol.AbandonedTopic, key, func(v *message.View) bool {
			return protocol.IntProperty(v, journal.PropSource) == d.PhysicalOffset
		})
		if err != nil {
			return nil, err
		}
		if v != nil {
			return originalOf(v), nil
		}
	}
	return nil, nil
}

// findNewest returns the newest matching record of a topic with a key, or nil.
func (c *Coordinator) findNewest(
	ctx context.Context, topic, key string, matches func(*message.View) bool,
) (*message.View, error) {
	if key == "" {
		return nil, nil
	}
	if topic == protocol.AbandonedTopic { // it is usually empty
		if low, high, err := c.o.Bounds(topic, 0); low == high {
			return nil, err
		}
	}
	found, err := c.o.Store.FindByKey(ctx, warmlog.KeyQuery{Topic: topic, Key: key, Max: protocol.MaxSameKey})
	if err != nil {
		return nil, err
	}
	for _, offset := range slices.Backward(found.Offsets) {
		v, _, err := c.o.Store.Record(offset, nil)
		if err != nil {
			return nil, err
		}
		if matches(&v) {
			return &v, nil
		}
	}
	if found.More {
		return nil, fmt.Errorf("the search for key %.50q in topic %s is incomplete", key, topic)
	}
	return nil, nil
}

// findAbandoned returns the abandoned message of a transaction, or nil if there is none or a RocketMQ broker has
// delivered it.
func (c *Coordinator) findAbandoned(ctx context.Context, half *halfMessage) (*message.View, error) {
	key := string(half.UniqueKey())
	isOwn := func(v *message.View) bool {
		return protocol.IntProperty(v, journal.PropSource) == half.PhysicalOffset()
	}
	abandoned, err := c.findNewest(ctx, protocol.AbandonedTopic, key, func(v *message.View) bool {
		return isOwn(v) || isRepetitionOf(v, half)
	})
	if abandoned == nil || err != nil {
		return nil, err
	}
	topic, _ := realQueue(half)
	delivered, err := c.findNewest(ctx, topic, key, func(v *message.View) bool {
		byRocketMQ := v.Property(journal.PropSource) == nil
		return (byRocketMQ || !isOwn(abandoned)) && isCommitOf(v, half)
	})
	if delivered != nil || err != nil {
		return nil, err
	}
	return abandoned, nil
}

// endAbandoned commits or rolls back a transaction that is not open, if it was abandoned and has had no decision since.
func (c *Coordinator) endAbandoned(ctx context.Context, half *halfMessage, commit bool) error {
	abandoned, err := c.findAbandoned(ctx, half)
	if abandoned == nil || err != nil {
		return err
	}
	var m *message.Message
	if commit {
		m = committed(half)
		half.setAsSource(m)
	}
	reopened := false
	late := work.Class{Origin: work.Accepted} // no disk space is set aside for it
	err = c.o.Journal.Commit(ctx, late, func(st *journal.State) error {
		if _, reopened = st.Table(copies).Get(half.PhysicalOffset()); reopened {
			return nil
		}
		if done, err := isSettled(st, abandoned.PhysicalOffset()); done || err != nil {
			return err
		}
		if half.PhysicalOffset() < st.Generation(realQueue(half)) { // its topic was deleted
			m = nil
		}
		return st.Write(ctx, late, m, settlement(abandoned.PhysicalOffset()))
	})
	if reopened && err == nil {
		return c.completeHalf(ctx, owed, half, m)
	}
	return err
}

// settlement returns the change that settles the abandoned message at a physical offset.
func settlement(physical int64) journal.Change {
	return journal.Change{Key: settled, Row: journal.Row{ID: physical}}
}

// isSettled reports whether the abandoned message at a physical offset is settled. That is unknown if an earlier
// master, whose log began later, has deleted the rows.
func isSettled(st *journal.State, physical int64) (bool, error) {
	if pruned, _ := st.Table(settled).Get(prunedRow); physical < pruned.Value {
		return false, protocol.Refuse(remoting.SystemError, "the abandoned message at offset %d has expired", physical)
	}
	_, done := st.Table(settled).Get(physical)
	return done, nil
}

// pruneSettled deletes the rows of abandoned messages that retention has deleted, if the log begins later than before.
func (c *Coordinator) pruneSettled(ctx context.Context) error {
	begin, _ := c.o.Store.Bounds()
	if begin == c.prunedBelow {
		return nil
	}
	err := c.o.Journal.Do(ctx, owed, func(st *journal.State) error {
		pruned, _ := st.Table(settled).Get(prunedRow)
		changes := []journal.Change{{Key: settled, Row: journal.Row{ID: prunedRow, Value: max(begin, pruned.Value)}}}
		for row := range st.Table(settled).All() {
			if row.ID != prunedRow && row.ID < begin {
				changes = append(changes, deletion(settled, row.ID))
			}
		}
		if len(changes) == 1 {
			return nil
		}
		return st.Write(ctx, owed, nil, changes...)
	})
	if err == nil {
		c.prunedBelow = begin
	}
	return err
}
