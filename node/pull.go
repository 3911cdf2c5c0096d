package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/node/offsets"
	"github.com/warmlog/warmlog/internal/node/router"
	"github.com/warmlog/warmlog/routing"
)

// Committed, as the Offset of a [PullRequest], selects the offset of the group. A group without one begins at the first
// message that the master or one of its slaves still has.
const Committed = -1

// PullRequest asks for the messages of a queue.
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

// pulls avoids an allocation for each pull.
var pulls = sync.Pool{New: func() any { return new(router.Pull) }}

// Pull reads messages of one queue into a batch. It is for a server whose consumers are other processes. A consumer in
// this process uses [Node.Consume].
//
// The records are read-only views of the log, and stay valid until the batch is released or used again: see
// [getmessage.Batch]. A result can have no records, also before Wait is over.
//
// The consumer continues at the offset and the node of the result. Do not follow batch.Decision.SuggestSlave: it does
// not know whether a slave can serve the consumer, or when the consumer should return.
//
// The errors are [ErrInvalid], and those of [warmlog.Store.Get], [Node.Offset] and ctx. A slave that cannot read
// sends the consumer to its master instead of failing. If it has no master and Options.NoSlaveRead is set, it returns
// a [*NotMasterError].
func (n *Node) Pull(ctx context.Context, request PullRequest, batch *getmessage.Batch) (PullResult, error) {
	if batch == nil {
		return PullResult{}, invalidError("the batch is nil")
	}
	batch.Release()
	p := pulls.Get().(*router.Pull)
	defer pulls.Put(p)
	if err := n.preparePull(ctx, &request, p); err != nil {
		return PullResult{}, err
	}
	if !n.router.ServesPulls() {
		return n.refusePull(ctx, p, n.wrongRole())
	}
	n.router.Resume(p)
	if p.Request.Offset == 0 && p.Request.Group != "" {
		n.router.WarnReplay(p.Position())
	}
	for {
		if err := n.store.Get(ctx, &p.Request, batch); err != nil {
			batch.Release()
			return n.refusePull(ctx, p, err)
		}
		if batch.NextOffset < p.Request.Offset && !p.Moved && n.store.Role() == getmessage.Slave {
			p.Request.Offset = batch.NextOffset // only after a deletion or truncation
			p.Moved = true
		}
		verdict := n.router.Decide(p, batch)
		if verdict.Code != routing.Success {
			batch.Release()
		}
		if !verdict.Waits {
			return n.answerPull(ctx, p, batch, verdict), nil
		}
		if err := n.longPoll(ctx, p); err != nil {
			return PullResult{}, err
		}
	}
}

// preparePull validates a request, and overwrites p with it.
func (n *Node) preparePull(ctx context.Context, r *PullRequest, p *router.Pull) (err error) {
	if err := cmp.Or(n.lifecycle.CheckOpen(), ctx.Err(), r.check()); err != nil {
		return err
	}
	if r.Offset == Committed {
		r.Offset, err = n.startOffset(ctx, r)
	}
	*p = router.Pull{
		Request: getmessage.Request{
			Group: r.Group, Topic: r.Topic, QueueID: r.QueueID, Offset: r.Offset,
			MaxMessages: r.MaxMessages, MaxBytes: r.MaxBytes, Filter: r.Filter, Verify: true,
		},
		ID:      router.PullID{Group: r.Group, Topic: r.Topic, Queue: r.QueueID, Offset: r.Offset},
		Zone:    r.Zone,
		Stays:   r.Stay,
		Brokers: routing.Group{WhenSlow: routing.AnySlave},
	}
	if r.Wait > 0 {
		p.Deadline = time.Now().Add(r.Wait)
	}
	return err
}

// startOffset returns the offset at which a new consumer begins.
func (n *Node) startOffset(ctx context.Context, r *PullRequest) (int64, error) {
	offset, found, err := n.Offset(ctx, r.Topic, r.Group, r.QueueID)
	if err != nil || found || !n.router.BeginsFirst() { // another node may have older messages
		return offset, err
	}
	first, _, err := n.store.QueueBounds(ctx, r.Topic, r.QueueID)
	if errors.Is(err, warmlog.ErrUnknownQueue) {
		return 0, nil
	}
	if p := (offsets.Position{Topic: r.Topic, Group: r.Group, Queue: r.QueueID}); first > 0 && n.offsets.IsFormer(p) {
		err = cmp.Or(err, n.offsets.Begin(p, first)) // or the pull would be moved to 0
	}
	return first, err
}

func (r *PullRequest) check() error {
	if r.Offset < Committed {
		return invalidError(fmt.Sprintf("offset %d is negative", r.Offset))
	}
	if r.Group != "" {
		if err := checkGroup(r.Group); err != nil {
			return err
		}
	}
	return checkQueue(r.Topic, r.QueueID)
}

// longPoll waits until the answer to a pull may have changed, or until its deadline.
func (n *Node) longPoll(ctx context.Context, p *router.Pull) error {
	waiting, stop := context.WithCancel(ctx)
	defer stop()
	arrivals := make(chan getmessage.Woken, 1)
	cancel := n.store.Register(&p.Request, p.Deadline, func(w getmessage.Woken) {
		arrivals <- w
		stop()
	})
	isReset := func() bool { return n.offsets.IsReset(p.Position()) }
	_ = n.resets.Wait(waiting, isReset) // fails unless the group is reset

	woken := getmessage.Woken{Cause: getmessage.Changed}
	if !cancel() {
		woken = <-arrivals
	}
	if err := ctx.Err(); err != nil {
		n.router.Abandon(p)
		return err
	}
	n.router.Wake(p, woken)
	return nil
}

// answerPull returns the result of a pull that has read a batch.
func (n *Node) answerPull(ctx context.Context, p *router.Pull, b *getmessage.Batch, v router.Verdict) PullResult {
	result := PullResult{NextOffset: b.NextOffset, Moved: p.Moved || v.Code == routing.PullOffsetMoved}
	if result.Moved && !p.Moved {
		result.Lost = b.Lost
	}
	isFirst := p.ID.Offset == 0 || p.ID.Offset == b.MinOffset && n.router.BeginsFirst()
	if v.Code == routing.Success && p.Request.Group != "" && isFirst {
		_ = n.offsets.Begin(p.Position(), p.ID.Offset) // the first commit reports a full table
	}
	if v.Delays {
		delayRetry(ctx, p)
	}
	result.From = memberOf(n.router.Self())
	result.Next = n.nextNode(v, router.Served(p, b, v.Answer))
	return result
}

// refusePull sends the consumer of a failed pull to the master, or else returns the failure.
func (n *Node) refusePull(ctx context.Context, p *router.Pull, failure error) (PullResult, error) {
	if ctx.Err() != nil || errors.Is(failure, warmlog.ErrClosed) {
		return PullResult{}, failure
	}
	p.ID.Offset = p.Request.Offset // the consumer may have been moved
	verdict := n.router.Refuse(p.ID, routing.SystemError)
	if verdict.Broker == routing.NoBroker && !p.Moved { // a move is reported only once, so its result comes first
		return PullResult{}, failure
	}
	if verdict.Delays {
		delayRetry(ctx, p)
	}
	self := memberOf(n.router.Self())
	return PullResult{NextOffset: p.Request.Offset, Moved: p.Moved, From: self, Next: n.nextNode(verdict, false)}, nil
}

// delayRetry keeps a consumer that may wait from repeating its pull in a busy loop.
func delayRetry(ctx context.Context, p *router.Pull) {
	wake.Pause(ctx, min(router.RetryDelay, time.Until(p.Deadline)))
}

// nextNode returns the node that a verdict names. served reports whether this node could continue the consumer's queue.
func (n *Node) nextNode(v router.Verdict, served bool) Next {
	self := memberOf(n.router.Self())
	if n.replication.IsMaster() {
		if slave := n.router.Slave(v.Broker); v.Broker != routing.MasterID && slave.ClientAddress != "" {
			return Next{memberOf(slave), Backlog}
		}
		return Next{self, AtMaster}
	}
	master := n.router.Master()
	switch {
	case !n.router.Follows():
		return Next{self, NoMaster}
	case v.Holds:
		return Next{self, Handover}
	case v.Broker != routing.MasterID || master.ClientAddress == "":
		return Next{self, Backlog}
	case served:
		return Next{memberOf(master), CaughtUp}
	}
	return Next{memberOf(master), Unserved}
}
