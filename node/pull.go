package node

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/internal/node/offsets"
	"github.com/warmlog/warmlog/internal/node/router"
	"github.com/warmlog/warmlog/routing"
)

// Committed, as the Offset of a [PullRequest], selects the offset of the group. A group without one begins at the Start
// of the request, by default at the first message that the master or one of its slaves still has.
//
// A slave answers from its own copy of the offsets. If it is cut off from the master or has a new disk, that copy is
// old or empty. The consumer then repeats messages, and those that were trimmed since are reported as Lost.
const Committed = -1

// PullRequest asks [Node.Pull] or [Node.PullAny] for the messages of a queue. A store takes a [getmessage.Request].
type PullRequest struct {
	Topic string
	// Group is the consumer group. It must have one consumer for each queue: only the first pull after a reset or a
	// fail-over is moved. A pull without a group is not moved by these, unless its batch shows that
	// the node has removed messages of the previous pull: see [warmlog.Store.Get].
	Group   string
	QueueID int32
	// Offset is [Committed] for the first pull of a consumer, and then the NextOffset of the last result.
	//
	// Always set it: 0 is the first message of the queue, also with a Group. A consumer that omits Offset gets all
	// messages again, and its commit moves the group back. The node logs a warning then.
	Offset int64
	// Start is where a new group begins if Offset is [Committed]. Only the master can set it: a slave that does not
	// know the group yet, or only by a record that is not confirmed, returns a [*NotMasterError].
	Start Start
	// Wait is the longest time to wait for a message (long polling). 0: the pull returns at once. A slave waits for at
	// most 2 s, because the master may have messages that do not reach it.
	Wait time.Duration

	// MaxMessages, MaxBytes and Filter are those of [getmessage.Request]. CheckAll has no effect: a node always pulls
	// with Verify, which implies it.
	MaxMessages int
	MaxBytes    int64
	Filter      getmessage.Filter
	CheckAll    bool
	// Zone is the location of the consumer: see [Options].Zone.
	Zone string
	// Stay is for a consumer that cannot follow the Next of a result, such as the client of a protocol without
	// redirects. The master then names itself, and fetches a backlog from a slave instead of reading its own disk.
	Stay bool
}

// PullResult tells a consumer how to continue.
type PullResult struct {
	// NextOffset is the offset of the next pull. Commit it when the records are processed.
	NextOffset int64 `json:"nextOffset"`
	// Moved is set if the consumer cannot continue at the requested offset. The group was reset, a fail-over has lost
	// messages, the topic was deleted, or the offset is outside of the queue. The batch has no records.
	Moved bool `json:"moved,omitempty"`
	// Lost is the number of messages that retention deleted before this pull, if that has moved the consumer. A new
	// group that a slave moves to its first message counts them from 0.
	Lost int64 `json:"lost,omitempty"`
	// From is the node that has answered. Commit there.
	From Member `json:"from"`
	Next Next   `json:"next"`
	// Commit moves the group past this pull, atomically with its results. Pass it to [Node.Put] at the master after
	// each pull, also if there are no records or results. It is zero if there is nothing to commit.
	Commit warmlog.Commit `json:"commit,omitzero"`
}

// Next is the node for the next pull of a queue.
type Next struct {
	Member
	Reason Reason `json:"reason"`
}

// Reason explains the choice of the node for the next pull.
type Reason string

// The reasons for the choice of a node.
const (
	// AtMaster keeps a consumer at the master: the next messages are in its memory, or no slave can serve them.
	AtMaster Reason = "at-master"
	// Backlog sends a consumer to a slave, or keeps it there: the master would have to read from its disk, or no longer
	// has the messages.
	Backlog Reason = "backlog"
	// CaughtUp returns a consumer to the master: little is left to read at the slave.
	CaughtUp Reason = "caught-up"
	// Unserved returns a consumer to the master: the slave lacks its messages, cannot read them, or has moved it.
	Unserved Reason = "unserved"
	// Handover keeps a consumer at a slave until the master knows that it has followed a reset or a fail-over.
	Handover Reason = "handover"
	// NoMaster keeps a consumer at a slave that has no connection with a master. The master may be alive, so a
	// consumer that gets no further must try the other nodes, as a [Table] does.
	NoMaster Reason = "no-master"
)

// Pull reads messages of one queue into a batch. It is for a server whose consumers are other processes. A consumer in
// this process uses [Node.Consume].
//
// The records are read-only views of the log, and stay valid until the batch is released or used again: see
// [getmessage.Batch]. A result can have no records, also before Wait is over.
//
// The consumer continues at the offset and the node of the result. Do not follow batch.Decision.SuggestSlave: it does
// not know whether a slave can serve the consumer, or when the consumer should return.
//
// The errors are [ErrInvalid], and those of [warmlog.Store.Get], [Node.Offset], [Start] and ctx. A slave that cannot
// read sends the consumer to its master instead of failing. If it has no master and Options.NoSlaveRead is set, it
// returns a [*NotMasterError].
//
// # When a pull is moved
//
// A reset is reported to only one pull. If the answer to a pull is lost, make the next one at [Committed].
//
// A master moves a pull beyond the end of the queue to that end. It moves the pull back to the offset of its group
// instead if the consumer may have read messages that this log lacks. So use [Node.Reset] to skip messages reliably.
// There are two such cases:
//
//   - The group has an offset from an earlier epoch, and has not yet continued from it in this one.
//   - Messages may have been lost, as by a power cut, a forced election, or a promotion without the former master. An
//     epoch that release 0.6 or an earlier one has begun counts as such, unless it is the first. This lasts until an
//     election, or a promotion of a node with Replicas, in which all nodes answer.
//
// If a slave has deleted the next message of a consumer and has no master, it does not move the consumer, because the
// master may still have that message. The consumer waits until a master returns, the slave is promoted, or the group is
// reset.
//
// After a fail-over, new messages can get the offsets of lost ones. A consumer skips these new messages in three cases:
//
//   - It pulls without a group, so the new master has no offset to move it back to.
//   - Its group is so new that the offsets had not reached the promoted slave.
//   - It has followed the fail-over, and then pulls at the former master, which is cut off and still serves its old
//     log. When the consumer returns, the queue of the new master has already grown to the offset that it brings.
func (n *Node) Pull(ctx context.Context, request PullRequest, batch *getmessage.Batch) (PullResult, error) {
	_, result, err := n.PullAny(ctx, []PullRequest{request}, batch)
	return result, err
}

// PullAny is [Node.Pull] for several queues, of any topics and groups. It answers one request, and returns its index.
// The consumer continues that request at the offset and the node of the result, and repeats the others unchanged. With
// an error, the index is that of the request that has failed, or -1.
//
// PullAny prefers a request that has messages, was moved, or must go to another node. If there is none, it waits for
// all queues until the shortest Wait is over, and then answers a request without records. If that result has the reason
// [CaughtUp], this slave has nothing more in any of the queues: continue all of them at the master.
//
// Use the same batch for the next call, so that queues with messages take turns, and those on disk are read in the
// order of the log. A call takes time for each request.
func (n *Node) PullAny(
	ctx context.Context, requests []PullRequest, batch *getmessage.Batch,
) (index int, result PullResult, err error) {
	if batch == nil {
		return -1, result, invalidError("the batch is nil")
	}
	batch.Release()
	if err := cmp.Or(n.lifecycle.CheckOpen(), ctx.Err()); err != nil {
		return -1, result, err
	}
	if len(requests) == 0 {
		return -1, result, invalidError("the list of requests is empty")
	}
	for i := range requests {
		if err := requests[i].check(); err != nil {
			return i, result, err
		}
	}
	c := newPoll(n, batch, len(requests))
	defer c.release()
	p, err := c.run(ctx, requests)
	if p == nil {
		return -1, result, err
	}
	if err != nil {
		return p.index, result, err
	}
	if p.delays { // or the consumer would repeat its pull in a busy loop
		wake.Pause(ctx, min(router.RetryDelay, time.Until(p.Deadline)))
	}
	result = p.result
	if p.Request.Group != "" && !p.Moved && result.NextOffset > p.ID.Offset {
		if err := n.setCommit(&result, p, batch); err != nil {
			batch.Release()
			return p.index, PullResult{}, err
		}
	}
	return p.index, result, nil
}

// setCommit sets the Commit of a pull that has got further.
func (n *Node) setCommit(result *PullResult, p *pull, batch *getmessage.Batch) error {
	c, records := &result.Commit, batch.Records()
	c.Topic, c.QueueID, c.Group = p.ID.Topic, p.ID.Queue, p.ID.Group
	c.From, c.To = p.ID.Offset, result.NextOffset
	if len(records) == 0 {
		n.offsets.Pass(p.Position(), c.From, c.To)
		return nil
	}
	return getmessage.Guard(func() {
		last := &records[len(records)-1]
		skipped := c.To - 1 - last.QueueOffset()
		isWhole := skipped == 0 && int64(len(records)) == c.To-c.From
		if isWhole || string(last.Topic()) == c.Topic { // in a light message queue, it has the offset of another topic
			c.Last, c.Skipped = warmlog.Position{}.After(last), skipped
		}
	})
}

// committedOffset returns the offset that [Committed] selects.
func (n *Node) committedOffset(ctx context.Context, r *PullRequest) (int64, error) {
	p := offsets.Position{Topic: r.Topic, Group: r.Group, Queue: r.QueueID}
	if err := n.offsets.Await(ctx); err != nil {
		return 0, err
	}
	if err := n.startGroup(ctx, r.Topic, r.Group, r.Start); err != nil {
		return 0, err
	}
	n.join(ctx, r)
	if offset, found := n.offsets.Offset(p); found {
		return offset, nil
	}
	first, err := n.firstOffset(ctx, r.Topic, r.QueueID, r.Stay && n.router.Leads())
	if err == nil && first > 0 && n.offsets.IsFormer(p) {
		err = n.offsets.Begin(p, first) // or the pull would be moved to 0
	}
	return first, err
}

func (r *PullRequest) reader() remote.Name {
	return remote.Name{Group: r.Group, Topic: r.Topic, QueueID: r.QueueID}
}

func (r *PullRequest) check() error {
	if r.Offset < Committed {
		return invalidError(fmt.Sprintf("offset %d is negative", r.Offset))
	}
	if r.Group != "" || r.Offset == Committed {
		if err := checkGroup(r.Group); err != nil {
			return err
		}
	}
	return cmp.Or(checkQueue(r.Topic, r.QueueID), r.Start.check())
}

// nextNode returns the node that a verdict names. served reports whether this node could continue the consumer's queue.
func (n *Node) nextNode(v router.Verdict, served bool) Next {
	if n.replication.IsMaster() {
		if v.Broker != routing.MasterID {
			if slave := n.router.Slave(v.Broker); slave.ClientAddress != "" {
				return Next{memberOf(slave), Backlog}
			}
		}
		return Next{n.self, AtMaster}
	}
	master := n.router.Master()
	switch {
	case !n.router.Follows():
		return Next{n.self, NoMaster}
	case v.Holds:
		return Next{n.self, Handover}
	case v.Broker != routing.MasterID || master.ClientAddress == "":
		return Next{n.self, Backlog}
	case served:
		return Next{memberOf(master), CaughtUp}
	}
	return Next{memberOf(master), Unserved}
}
