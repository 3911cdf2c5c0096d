package node

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/internal/node/offsets"
	"github.com/warmlog/warmlog/internal/node/router"
	"github.com/warmlog/warmlog/routing"
)

// Committed, as the Offset of a [PullRequest], selects the offset of its Mark, or without one that of the group. A
// group without an offset begins at the Start of the request, by default at the first message that the master or one of
// its slaves still has.
//
// A slave answers from its own copy of the offsets. If it is cut off from the master or has a new disk, that copy is
// old or empty, and the consumer repeats messages.
//
// A node may not know where a new group begins, because it is behind or another node has older messages. If it has no
// message for the group either, the mark of its result stands for Committed, and a commit of it has no effect. The
// group then begins at the next node that can tell. Without that mark, the next pull would be a seek to NextOffset.
const Committed = -1

// PullRequest asks [Node.Pull] or [Node.PullAny] for the messages of a queue. A store takes a [getmessage.Request].
type PullRequest struct {
	Topic string
	// Group is the consumer group. It should have one consumer for each queue: two would get the same messages.
	Group   string
	QueueID int32
	// Offset is [Committed] for the first pull of a consumer, and then the NextOffset of the last result. Any other
	// offset is a seek. After the group was moved, a seek beyond the messages that it has read since is moved back for
	// a while: see [Node.Commit].
	//
	// Always set it: 0 is the first message of the queue, also with a Group. A consumer that omits Offset gets all
	// messages again, and its commit moves the group back. The node logs a warning then.
	Offset int64
	// Mark is that of the last result, or zero for the first pull of a consumer. It applies if it is for this group and
	// queue, and Offset is [Committed] or the mark's own. Otherwise the node ignores it.
	Mark warmlog.Mark `json:",omitzero"`
	// Start is where a new group begins if Offset is [Committed]. Only the master can set it: a slave that does not
	// know the group yet, or only by a record that is not confirmed, returns a [*NotMasterError].
	Start Start
	// Wait is the longest time to wait for a message (long polling). 0: the pull returns at once. A slave waits for at
	// most 2 s, because the master may have messages that do not reach it.
	Wait time.Duration

	// MaxMessages, MaxBytes and Filter are those of [getmessage.Request]. A rejected message counts as consumed for the
	// whole group, so consumers that want different messages need different groups.
	MaxMessages int
	MaxBytes    int64
	Filter      getmessage.Filter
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
	// Mark says which history NextOffset belongs to. Pass it to the next pull, and to [Node.CommitMarked]. It is
	// zero if the request has had no mark, and this node cannot check its offset, as a slave that lacks the messages.
	Mark warmlog.Mark `json:"mark,omitzero"`
	// Moved is set if the consumer cannot continue at the requested offset. The group was reset, a fail-over has lost
	// messages, the topic was deleted, or the offset is outside of the queue. The batch has no records.
	Moved bool `json:"moved,omitempty"`
	// Lost is the number of messages that this result passes, and that the consumer will never get. With Moved,
	// retention has deleted them, and they lie directly below NextOffset. Deleted messages that the group has already
	// committed do not count. Otherwise they are among the records, and the Corrupt of the batch lists those that are
	// corrupt. Messages that were gone when a new group began do not count either, unless a fail-over has lost that
	// group: see [Committed].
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
// The consumer continues with the offset and the mark of the result, at the node that it names. Do not follow
// batch.Decision.SuggestSlave: it does not know whether a slave can serve the consumer, or when it should return.
//
// A group gets no records while readers do not see the results that it has stored with a Commit, as after a Put whose
// wait for slaves has failed. Such a pull waits for half a second even without Wait. A slave without a master does not
// wait, and a consumer that pulls ahead of its own Put or PutAsync with a mark does not wait for that call.
//
// The errors are [ErrInvalid], and those of [warmlog.Store.Get], [Node.Offset], [Start] and ctx. A slave that cannot
// read sends the consumer to its master instead of failing. If it has no master and Options.NoSlaveRead is set, it
// returns a [*NotMasterError].
//
// # When a pull is moved
//
// A pull with an outdated mark is moved, at any node and however often it is repeated. After a reset or a deletion it
// continues at the offset of its group, or at 0 without one. After a fail-over or a power cut that has lost messages,
// it continues at the first message that replaces them. The messages that it has got below that offset remain valid.
//
// A node that does not have the epoch of a mark sends the consumer to its master, or returns a [*NotMasterError]. A
// master moves it to the offset of its group. But if the epoch is a later one, that master may have been replaced. It
// then refuses the pull, unless it has a lease, has all its slaves, or has refused such pulls for a minute.
//
// A master moves a pull beyond the end of the queue to that end. If the consumer may have that offset from lost
// messages, as after a promotion without the former master, it goes back to the offset of its group instead. So use
// [Node.Reset] to skip messages reliably.
//
// If a slave has deleted the next message of a consumer and has no master, it does not move the consumer, because the
// master may still have that message. The consumer waits until a master returns, the slave is promoted, or the group is
// reset.
func (n *Node) Pull(ctx context.Context, request PullRequest, batch *getmessage.Batch) (PullResult, error) {
	_, result, err := n.PullAny(ctx, []PullRequest{request}, batch)
	return result, err
}

// PullAny is [Node.Pull] for several queues, of any topics and groups. It answers one request, and returns its index.
// The consumer continues that request as the result says, and repeats the others unchanged. With an error, the index is
// that of the request that has failed, or -1.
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
	result.Mark = n.markOf(&requests[p.index], p)
	if p.Request.Group != "" && !p.Moved && result.NextOffset > p.ID.Offset {
		if err := n.setCommit(&result, p, batch); err != nil {
			batch.Release()
			return p.index, PullResult{}, err
		}
	}
	return p.index, result, nil
}

// markOf returns the mark for the result of a pull.
func (n *Node) markOf(r *PullRequest, p *pull) warmlog.Mark {
	mark := p.Mark
	isSeek := mark.IsZero() && !r.needsGroup()
	isUnchecked := isSeek && !p.Moved && (p.result.NextOffset > p.end || p.IsAhead)
	lacksEpoch := mark.Epoch == 0 && (isSeek || p.result.NextOffset > 0) // else it stands for Committed: see place
	switch {
	case p.IsUnknown: // the consumer keeps its own
	case p.origin == guessed && p.result.NextOffset <= p.ID.Offset: // the group has not begun: see place
		mark = positions.Mark{Reader: r.position().Hash(), Offset: p.result.NextOffset}
	case isUnchecked, lacksEpoch:
		return warmlog.Mark{}
	default:
		if mark.IsSeek = positions.Sealed(r.Mark).Open().IsSeek; mark.IsZero() {
			mark.Reader, mark.IsSeek = r.position().Hash(), isSeek
		}
		n.offsets.Complete(&mark, p.result.NextOffset, p.end)
	}
	return warmlog.Mark(positions.Seal(mark))
}

// unknownHistory returns the error for a mark that another node must judge.
func (n *Node) unknownHistory() error {
	refusal := n.wrongRole()
	if n.router.Leads() {
		refusal = &NotMasterError{}
	}
	return fmt.Errorf("%w: %w", offsets.ErrUnknownHistory, refusal)
}

// setCommit sets the Commit of a pull that has got further.
func (n *Node) setCommit(result *PullResult, p *pull, batch *getmessage.Batch) error {
	c, records := &result.Commit, batch.Records()
	c.Topic, c.QueueID, c.Group = p.ID.Topic, p.ID.Queue, p.ID.Group
	c.From, c.To, c.Mark = p.ID.Offset, result.NextOffset, result.Mark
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

// origin says where the offset of a pull is from.
type origin uint8

const (
	ofConsumer origin = iota
	ofGroup
	ofQueue // the group is new, and begins at the first message
	guessed // the group is new, and the first message may come later: see Node.firstOffset
)

// committedOffset returns the offset that [Committed] selects.
func (n *Node) committedOffset(ctx context.Context, r *PullRequest) (int64, origin, error) {
	p := r.position()
	if err := n.offsets.Await(ctx); err != nil {
		return 0, ofConsumer, err
	}
	if err := n.startGroup(ctx, r.Topic, r.Group, r.Start); err != nil {
		return 0, ofConsumer, err
	}
	if offset, found := n.offsets.Offset(p); found {
		return offset, ofGroup, nil
	}
	first, isGuess, err := n.firstOffset(ctx, r.Topic, r.QueueID, r.Stay && n.router.Leads())
	if err != nil {
		return 0, ofConsumer, err
	}
	if !isGuess { // a guess must not become the offset of the group, because the messages from there on would count
		n.join(ctx, r, Committed)
	}
	if offset, found := n.offsets.Offset(p); found {
		return offset, ofGroup, nil
	}
	switch isFormer := n.offsets.IsFormer(p); {
	case isGuess && isFormer: // it would be moved to 0
		return 0, guessed, nil
	case isGuess:
		return first, guessed, nil
	case first > 0 && isFormer:
		err = n.offsets.Begin(p, first) // or the pull would be moved to 0
	}
	return first, ofQueue, err
}

// place returns the offset that a request asks for, and its mark if that applies.
func (r *PullRequest) place() (offset int64, _ positions.Mark) {
	mark := positions.Sealed(r.Mark).Open()
	isSeek := r.Offset != Committed && r.Offset != mark.Offset
	if mark.IsZero() || isSeek || mark.Reader != r.position().Hash() {
		return r.Offset, positions.Mark{}
	}
	if mark.Epoch == 0 { // its consumer has asked a node that could not tell the offset of the group
		return Committed, positions.Mark{}
	}
	return mark.Offset, mark
}

// needsGroup reports whether a request asks for the offset of its group.
func (r *PullRequest) needsGroup() bool {
	offset, _ := r.place()
	return offset == Committed
}

func (r *PullRequest) position() offsets.Position {
	return offsets.Position{Topic: r.Topic, Group: r.Group, Queue: r.QueueID}
}

func (r *PullRequest) reader() remote.Name {
	return remote.Name{Group: r.Group, Topic: r.Topic, QueueID: r.QueueID}
}

func (r *PullRequest) check() error {
	if r.Offset < Committed {
		return invalidError(fmt.Sprintf("offset %d is negative", r.Offset))
	}
	if r.Group != "" || r.needsGroup() {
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
