package node

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/node/offsets"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/message"
)

var (
	// ErrInvalid is returned for an invalid message, and for a topic, group, queue or offset that cannot exist. The
	// error names the field. It is the same as warmlog.ErrInvalid.
	ErrInvalid = warmlog.ErrInvalid

	// ErrOffsetsFull is returned for the first offset of a group in a queue, if the offsets have reached
	// Options.MaxOffsetBytes. Existing offsets can still change. [Node.DeleteGroup] and [Node.DeleteTopic] make room.
	ErrOffsetsFull = offsets.ErrFull
)

// invalidError is an ErrInvalid that is not about a message.
type invalidError string

func (e invalidError) Error() string { return "invalid request: " + string(e) }
func (e invalidError) Unwrap() error { return ErrInvalid }

// checkQueue returns an error if no store can have a queue.
func checkQueue(topic string, queue int32) error {
	if queue < 0 {
		return invalidError(fmt.Sprintf("queue %d is negative", queue))
	}
	if !consumequeue.Valid([]byte(topic), queue) {
		return invalidError(fmt.Sprintf("topic %.300q must be a file name of 1 to %d bytes", topic, message.MaxTopic))
	}
	return nil
}

func checkGroup(group string) error {
	if group == "" || len(group) > parts.MaxGroupBytes {
		return invalidError(fmt.Sprintf("group %.300q must have 1 to %d bytes", group, parts.MaxGroupBytes))
	}
	return nil
}

func checkPosition(p offsets.Position, offset int64) error {
	if offset < 0 {
		return invalidError(fmt.Sprintf("offset %d is negative", offset))
	}
	if err := checkQueue(p.Topic, p.Queue); err != nil {
		return err
	}
	return checkGroup(p.Group)
}

// Commit stores that a group has consumed all messages of a queue below an offset. A group can have any name of 1 to
// 255 bytes. Commit the NextOffset of a pull, at the node that has answered it. A lower offset than before moves the
// group back. The commit is in memory when Commit returns: see [Node.FlushOffsets]. In a topic of
// Retention.TrimConsumed, the first commit of a group and a lower one wait for up to 3 s until they are durable.
//
// A master refuses an offset beyond the end of the queue with [ErrInvalid], because the group would skip later
// messages. A slave accepts it: the master may have these messages. When the master learns of such a commit, it moves
// the group back, unless its queue has grown to that offset by then.
//
// A commit has no effect if a reset, a fail-over or a deletion has moved the group, and its consumer has not followed.
// It follows by reading from the new offset, with [Node.Pull] or in any way from the store of this node. A consumer
// that uses Pull learns of the move from its next result, and Commit returns nil. Any other gets a *warmlog.MovedError,
// at the latest from a later commit. docs/node.md#when-a-group-is-moved has an example.
//
// A master that is not ready returns replication.ErrStarting. To commit together with the results of a batch, or only
// if no other consumer has, use [Node.Put] with the option Commit.
//
// # Consumers that read from the store
//
// This section concerns only consumers that use neither Consume nor Pull. Each new epoch counts as a move for them,
// even if it has lost nothing, because the node cannot know how far a consumer has read at the former master. The first
// ignored commit after a fail-over returns nil, because it may be that of a consumer which last pulled there. So does
// an ignored commit beyond the end of the queue. The other ignored commits return the MovedError, except during the
// two minutes that are described below.
//
// If a request to the store names its Group, the node sees exactly where the consumer reads. FollowFrom, Messages and
// the readers of the log name no group. For them the node notes which messages it has given to any reader without a
// group. A commit is "covered" if such readers have got every message from the new offset up to the commit. After a
// move, a commit counts at once in these cases:
//
//   - [Node.Offset] or a MovedError has reported the new offset, and the commit is covered by reads after that.
//   - The commit is covered, and the reader that has got furthest is exactly at the committed offset.
//   - The commit is below the offset from which the group was moved back, and it is covered or Offset was called.
//
// If a new epoch has not moved the group back, weaker evidence suffices from two minutes after its beginning: the
// commit is covered, or Offset was called and no reader has left out a message. Before that time, Commit ignores it and
// returns nil. The same rules apply to the option Commit of [Node.Put].
//
// The node cannot tell readers without a group apart. If several of them read one queue, name the group in the
// requests. A consumer that wants to continue beyond the new offset must call [Node.Reset] first.
func (n *Node) Commit(topic, group string, queue int32, offset int64) error {
	position := offsets.Position{Topic: topic, Group: group, Queue: queue}
	if err := checkPosition(position, offset); err != nil {
		return err
	}
	return n.offsets.Commit(position, offset)
}

// FlushOffsets waits until the earlier commits at this node are durable, so that a crash or a fail-over does not repeat
// their messages. A power cut loses none of these messages either. At a master it appends the changed offsets to the
// log, and takes as long as a Flushed append. Concurrent calls share their syncs.
//
// It writes the offsets of all groups instead at a slave, on a full disk, while slaves are missing, and with a slave of
// release 0.4.
//
// If appends wait for slaves, FlushOffsets waits until as many other nodes have the commits; with a lease, until the
// in-sync set has. After Replication.AckTimeout it returns replication.ErrNotHeld, and can be called again. Nodes of
// releases up to 0.3 do not count. If appends wait for no slave, a fail-over can still repeat messages.
//
// Slaves confirm the commits as they confirm a message, so they sync them only with Replication.AckFlushed or a Flushed
// store. There is no need to flush before a trim: the node writes the earlier commits to the log before the trim.
func (n *Node) FlushOffsets(ctx context.Context) error { return n.lifecycle.FlushOffsets(ctx) }

// Offset returns the offset at which a group continues in a queue. If the group has none, it returns 0 and false.
//
// A consumer that reads from there has followed a move of its group: see [Node.Commit]. A monitor should use
// [Node.Lags], which the node never takes for the question of a consumer.
//
// A starting master waits for the offsets of its slaves. After 3 s it returns replication.ErrStarting.
func (n *Node) Offset(ctx context.Context, topic, group string, queue int32) (offset int64, found bool, err error) {
	position := offsets.Position{Topic: topic, Group: group, Queue: queue}
	if err := checkPosition(position, 0); err != nil {
		return 0, false, err
	}
	if err := n.offsets.Await(ctx); err != nil {
		return 0, false, err
	}
	offset, found = n.offsets.Ask(position, false)
	return offset, found, nil
}

// Reset makes a group continue at an offset of a queue, which can be lower or higher than its own. The next pull of a
// running consumer moves it there, once, at whichever node it arrives. Reset returns when the offset is saved at this
// node. If only the save fails, the reset applies nevertheless.
//
// At a master, an offset beyond the end of the queue selects that end, so that the group skips no later message.
//
// Prefer the master. A node that is cut off passes a reset on when it returns, unless it has missed a fail-over and
// must start over with an empty log. The offset may then name another message, so the group keeps that of the master.
// Until a node has the reset, it can also give its own offset to a consumer that has just followed the reset elsewhere.
// That undoes the reset, so check its effect if nodes were cut off.
func (n *Node) Reset(topic, group string, queue int32, offset int64) error {
	position := offsets.Position{Topic: topic, Group: group, Queue: queue}
	if err := checkPosition(position, offset); err != nil {
		return err
	}
	if err := n.offsets.Reset(position, offset); err != nil {
		return err
	}
	n.resets.Changed()
	return n.offsets.Save()
}

// saveDeletion saves the offsets after some were deleted. A full disk does not fail the deletion, which may free it:
// [Status] reports the offsets as unsaved until a later save has succeeded.
func (n *Node) saveDeletion() error {
	if err := n.offsets.Save(); !errors.Is(err, warmlog.ErrNoSpace) {
		return err
	}
	return nil
}

// readers is the type of warmlog.Retention.Readers.
type readers = func(topic string, queue int32) iter.Seq2[string, int64]

// withGroups returns the readers for retention: the groups with offsets, and those of Options.Store, which may be nil.
func (n *Node) withGroups(configured readers) readers {
	return func(topic string, queue int32) iter.Seq2[string, int64] {
		groups := n.offsets.Groups(topic, queue)
		var others iter.Seq2[string, int64]
		if configured != nil {
			others = configured(topic, queue)
		}
		if others != nil {
			for group, offset := range others {
				if own, ok := groups[group]; !ok || offset < own {
					groups[group] = offset
				}
			}
		}
		if len(groups) == 0 {
			return nil
		}
		return maps.All(groups)
	}
}
