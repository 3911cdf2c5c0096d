package node

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/internal/node/router"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/pulls"
	"github.com/warmlog/warmlog/routing"
)

// poll is a call of [Node.PullAny]. It tries its pulls in rounds, with a long poll between two rounds, and ends at the
// first pull that has news for its consumer.
type poll struct {
	node     *Node
	batch    *getmessage.Batch
	isShared bool      // the batch serves several requests
	began    time.Time // zero until a request has a Wait
	pulls    []pull    // those that were tried, in the order of the first round
	// resultsDue ends the waits for the results of groups. It is zero before the first one.
	resultsDue time.Time

	// fallback is an idle pull of this round, or nil. It is the answer if no other pull has news.
	fallback *pull
	bounds   bounds // of its batch
}

// pull is one request of a poll.
type pull struct {
	router.Pull
	index int // of the request
	state pullState
	woken getmessage.Woken // in the state woken

	origin origin // of ID.Offset

	result PullResult
	end    int64 // of the queue, as the read for the result has found it; negative: there was none
	delays bool  // the result is due after router.RetryDelay
}

type pullState uint8

const (
	waiting pullState = iota // for a message
	woken                    // its long poll has ended
	idle                     // it has a result without news, and may not wait
	ready                    // it has a result with records, another offset, or another node
)

// bounds describe a batch without records.
type bounds struct {
	status               getmessage.Status
	hint                 getmessage.Hint
	next, min, max, lost int64
}

// polls avoids an allocation for each call.
var polls = sync.Pool{New: func() any { return new(poll) }}

func newPoll(n *Node, batch *getmessage.Batch, requests int) *poll {
	c := polls.Get().(*poll)
	c.node, c.batch, c.isShared = n, batch, requests > 1
	c.pulls = slices.Grow(c.pulls, requests) // so that pointers to pulls stay valid
	return c
}

func (c *poll) release() {
	*c = poll{pulls: c.pulls[:0]}
	polls.Put(c)
}

// run returns the pull that is answered or has failed. It is nil if ctx has ended during a long poll.
func (c *poll) run(ctx context.Context, requests []PullRequest) (p *pull, err error) {
	p, err = c.firstRound(ctx, requests)
	for p == nil && err == nil {
		var first int
		if first, err = c.wait(ctx); err != nil {
			return nil, err
		}
		if p, err = c.nextRound(ctx, first); p != nil && c.isShared {
			c.batch.Memo.Turn = p.index + 1
			c.sweep(requests, p)
		}
	}
	for i := range c.pulls {
		if other := &c.pulls[i]; other != p && other.state <= woken {
			c.node.router.Withdraw(&other.Pull)
		}
	}
	return p, err
}

// firstRound tries the requests, from the one whose turn it is. It returns nil if all of them wait.
func (c *poll) firstRound(ctx context.Context, requests []PullRequest) (*pull, error) {
	b := c.batch
	for round := pulls.Round(b, len(requests)); round.Next(); {
		c.pulls = c.pulls[:len(c.pulls)+1]
		p := &c.pulls[len(c.pulls)-1]
		p.index = round.Queue
		if err := c.begin(ctx, p, &requests[p.index]); err != nil || c.ends(p) {
			if c.isShared {
				pulls.EndRound(b, &round)
				c.sweep(requests, p)
			}
			return p, err
		}
	}
	return c.fallBack(), nil
}

// nextRound tries the pulls after a long poll, from the one that has ended it. It returns nil if all of them wait.
func (c *poll) nextRound(ctx context.Context, first int) (*pull, error) {
	for i := range c.pulls {
		p := &c.pulls[(first+i)%len(c.pulls)]
		if p.state == woken {
			c.node.router.Wake(&p.Pull, p.woken)
		} else {
			p.Waited = false // its long poll goes on
			c.node.router.Resume(&p.Pull)
		}
		if err := c.try(ctx, p); err != nil || c.ends(p) {
			return p, err
		}
	}
	return c.fallBack(), nil
}

// sweep requests the next messages of the other queues from a slave, if a pull has waited for a round trip.
func (c *poll) sweep(requests []PullRequest, answered *pull) {
	if !pulls.TakeMissed(c.batch) {
		return
	}
	store := parts.Of(c.node.store)
	store.Fetched.Sweep(requests[0].reader(), store.Prefetch, func() (next []remote.Position) {
		for i := 1; i < len(requests); i++ {
			r := &requests[(answered.index+i)%len(requests)]
			if offset, _ := r.place(); r.Stay && offset == Committed {
				next = append(next, c.node.nextOf(r.reader()))
			} else if r.Stay { // any other consumer is sent to the slave
				next = append(next, remote.Position{Name: r.reader(), Offset: offset})
			}
		}
		return next
	})
}

// ends reports whether a pull that was just tried ends the round. It keeps an idle one as the fallback. A handover
// comes first, because the consumer must not take that queue to the master with the others.
func (c *poll) ends(p *pull) bool {
	if b := c.batch; p.state == idle && (c.fallback == nil || p.result.Next.Reason == Handover) {
		c.fallback, c.bounds = p, bounds{b.Status, b.Hint, b.NextOffset, b.MinOffset, b.MaxOffset, b.Lost}
	}
	return p.state == ready
}

// fallBack returns the fallback, and makes the batch describe it.
func (c *poll) fallBack() *pull {
	if b, to := c.batch, &c.bounds; c.fallback != nil {
		b.Status, b.Hint, b.Lost = to.status, to.hint, to.lost
		b.NextOffset, b.MinOffset, b.MaxOffset = to.next, to.min, to.max
	}
	return c.fallback
}

// begin overwrites a pull with a request, and tries it.
func (c *poll) begin(ctx context.Context, p *pull, r *PullRequest) (err error) {
	n := c.node
	offset, mark := r.place()
	isAtGroup := offset == Committed
	if p.origin = ofConsumer; isAtGroup {
		if offset, p.origin, err = n.committedOffset(ctx, r); err != nil {
			return err
		}
	} else if mark.IsZero() {
		n.join(ctx, r, offset)
	}
	p.Pull = router.Pull{
		Request: getmessage.Request{
			Group: r.Group, Topic: r.Topic, QueueID: r.QueueID, Offset: offset,
			MaxMessages: r.MaxMessages, MaxBytes: r.MaxBytes, Filter: r.Filter,
		},
		ID:      router.PullID{Group: r.Group, Topic: r.Topic, Queue: r.QueueID, Offset: offset},
		Mark:    mark,
		Zone:    r.Zone,
		Stays:   r.Stay,
		Brokers: routing.Group{WhenSlow: routing.AnySlave},

		IsAtGroup: isAtGroup,
		Moved:     r.Offset != Committed && r.Offset != offset, // by a mark that stands for the offset of the group
	}
	if r.Wait > 0 {
		if c.began.IsZero() {
			c.began = time.Now()
		}
		p.Deadline = c.began.Add(r.Wait)
	}
	if !n.router.ServesPulls() {
		return c.refuse(ctx, p, n.wrongRole())
	}
	if mark.IsZero() && r.Group != "" { // the consumer may have given up on a Put that still waits
		n.offsets.ExpectLastResults(p.Position())
	}
	n.router.Resume(&p.Pull)
	if !mark.IsZero() && !p.IsUnknown { // only now the offset is known to be valid
		n.join(ctx, r, p.Request.Offset)
	} else if mark.IsZero() && p.Request.Offset == 0 && r.Group != "" {
		n.router.WarnReplay(p.Position())
	}
	return c.try(ctx, p)
}

// try reads the batch of a pull, and sets its state.
func (c *poll) try(ctx context.Context, p *pull) error {
	n := c.node
	if p.IsUnknown {
		return c.refuse(ctx, p, n.unknownHistory())
	}
	if n.offsets.HiddenResults(p.Request.Group) > 0 {
		return c.tryAfterResults(ctx, p)
	}
	return c.read(ctx, p)
}

// read is try for a pull that may get messages.
func (c *poll) read(ctx context.Context, p *pull) error {
	n, b := c.node, c.batch
	if c.isShared && p.Request.Group == "" { // only the batch can tell such a reader that its queue was deleted
		pulls.Recall(&p.Request, b)
	}
	if err := parts.Of(n.store).GetWith(ctx, p.Request, b, p.Options()); err != nil {
		b.Release()
		return c.refuse(ctx, p, err)
	}
	if b.NextOffset < p.Request.Offset && !p.Moved && n.store.Role() == getmessage.Slave {
		p.Request.Offset = b.NextOffset // only after a deletion or truncation
		p.Moved = true
	}
	if b.Status == getmessage.OffsetOverflowBadly && !p.Moved {
		offset, ok := n.offsets.Fallback(p.Position())
		if !p.Mark.IsZero() && n.router.Leads() { // a valid mark is never beyond the end
			offset, ok = n.offsets.Offset(p.Position())
		}
		if ok && offset < b.NextOffset {
			p.Request.Offset, p.Moved = offset, true
		}
	}
	v := n.router.Decide(&p.Pull, b)
	if v.Code != routing.Success {
		b.Release()
	}
	if v.Waits {
		p.state = waiting
	} else {
		c.answer(ctx, p, v)
	}
	return nil
}

// answer sets the result of a pull that has read a batch.
func (c *poll) answer(ctx context.Context, p *pull, v router.Verdict) {
	n, b := c.node, c.batch
	served := router.Served(&p.Pull, b, v.Answer)
	p.result = PullResult{
		NextOffset: b.NextOffset,
		Moved:      p.Moved || v.Code == routing.PullOffsetMoved,
		From:       n.self,
		Next:       n.nextNode(v, served),
	}
	p.result.Lost, p.end = c.lost(p), b.MaxOffset
	isFirst := p.ID.Offset == 0 || p.origin >= ofQueue || p.ID.Offset == b.MinOffset && n.router.BeginsFirst() &&
		parts.Of(n.store).History.HasNoneBelow(ctx, p.ID.Topic, p.ID.Queue, b.MinOffset)
	if v.Code == routing.Success && p.Request.Group != "" && isFirst {
		_ = n.offsets.Begin(p.Position(), p.ID.Offset) // the first commit reports a full table
	}
	p.setState(v, served && v.Code == routing.PullNotFound)
}

// lost returns the number of messages that the result of a pull passes although the consumer needs them.
func (c *poll) lost(p *pull) int64 {
	b := c.batch
	passed := b.NextOffset - p.Request.Offset
	switch {
	case passed <= 0: // the router has kept the consumer in its place
		return 0
	case len(b.Corrupt) > 0:
		return int64(len(b.Corrupt))
	case p.origin == guessed, b.Lost == 0 && b.Status != getmessage.MessageWasRemoving:
		return 0
	}
	return max(0, min(passed, b.NextOffset-c.node.router.Consumed(&p.Pull)))
}

// refuse sends the consumer of a failed pull to the master, or else returns the failure.
func (c *poll) refuse(ctx context.Context, p *pull, failure error) error {
	if ctx.Err() != nil || errors.Is(failure, warmlog.ErrClosed) {
		return failure
	}
	n := c.node
	p.ID.Offset = p.Request.Offset // the consumer may have been moved
	v := n.router.Refuse(p.ID, routing.SystemError)
	if v.Broker == routing.NoBroker && !p.Moved { // a move needs no read, so its result comes first
		return failure
	}
	p.result = PullResult{NextOffset: p.Request.Offset, Moved: p.Moved, From: n.self, Next: n.nextNode(v, false)}
	p.end = -1
	p.setState(v, false)
	return nil
}

// setState follows the result of a pull. One that the router delays is idle, so it holds up no other queue.
func (p *pull) setState(v router.Verdict, isAtEnd bool) {
	p.state, p.delays = ready, v.Delays
	if !p.result.Moved && (isAtEnd || v.Delays) {
		p.state = idle
	}
}

// wait is the long poll. It returns a pull whose answer may have changed, or whose deadline has passed.
func (c *poll) wait(ctx context.Context) (first int, err error) {
	type wakeup struct {
		pull  int
		woken getmessage.Woken
	}
	n := c.node
	asleep, stop := context.WithCancel(ctx)
	defer stop()
	wakeups := make(chan wakeup, len(c.pulls))
	cancels := make([]func() bool, len(c.pulls))
	for i := range c.pulls {
		cancels[i] = n.store.Register(&c.pulls[i].Request, c.pulls[i].Deadline, func(w getmessage.Woken) {
			wakeups <- wakeup{i, w}
			stop()
		})
	}
	_ = n.resets.Wait(asleep, func() bool { // fails unless a group is reset
		first = slices.IndexFunc(c.pulls, func(p pull) bool { return n.offsets.IsReset(p.Position()) })
		return first >= 0
	})
	if first >= 0 {
		c.pulls[first].state, c.pulls[first].woken = woken, getmessage.Woken{Cause: getmessage.Changed}
	}
	for _, cancel := range cancels {
		if cancel() {
			continue
		}
		w := <-wakeups // of any pull: there is one for each call that was too late
		c.pulls[w.pull].state, c.pulls[w.pull].woken = woken, w.woken
		if first < 0 {
			first = w.pull
		}
	}
	if err := ctx.Err(); err != nil {
		for i := range c.pulls {
			n.router.Abandon(&c.pulls[i].Pull)
		}
		return 0, err
	}
	return first, nil
}
