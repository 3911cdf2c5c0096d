package node

import (
	"context"
	"errors"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/node/router"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/routing"
)

// A consumer sees its own results before it gets its next batch. The table of offsets knows which results are still
// hidden, and this file has the waits for them.

// awaitResults waits until the readers of this node see the results of a group. A slave without a master serves
// messages all the same, and lets the reads of tables wait instead.
func (n *Node) awaitResults(ctx context.Context, group string) error {
	store := parts.Of(n.store)
	for {
		end := n.offsets.HiddenResults(group)
		if end == 0 {
			return nil
		}
		if !n.replication.IsMaster() && !n.router.Follows() {
			if n.calls.Forwards {
				n.changes.raise(end)
			}
			return nil
		}
		if err := store.Health.Failure(); err != nil {
			return err
		}
		briefly, cancel := context.WithTimeout(ctx, retryInterval) // a change of the role wakes no waiter of the log
		err := store.Await(briefly, func() bool { return store.Log.Max() >= end })
		cancel()
		if err != nil && (ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded)) {
			return err
		}
	}
}

// tryAfterResults is try for a pull whose group has hidden results. They usually appear within a round trip, so even a
// pull without Wait waits briefly. If that is not enough, the result has no records, and holds up no other queue.
func (c *poll) tryAfterResults(ctx context.Context, p *pull) error {
	if c.resultsDue.IsZero() {
		c.resultsDue = time.Now().Add(router.RetryDelay)
		if !c.isShared && p.Deadline.After(c.resultsDue) {
			c.resultsDue = p.Deadline
		}
	}
	n, b := c.node, c.batch
	limited, cancel := context.WithDeadline(ctx, c.resultsDue)
	defer cancel()
	err := n.awaitResults(limited, p.Request.Group)
	n.router.Resume(&p.Pull) // the group may have been moved during the wait
	switch {
	case p.IsUnknown:
		return c.refuse(ctx, p, n.unknownHistory())
	case err == nil:
		return c.read(ctx, p)
	case ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded):
		return c.refuse(ctx, p, err)
	}
	b.Release()
	b.Status, b.NextOffset, b.Lost = getmessage.OffsetFoundNull, p.Request.Offset, 0
	p.ID.Offset, p.end = p.Request.Offset, -1
	stay := router.Verdict{Answer: routing.Answer{Broker: routing.MasterID}}
	p.result = PullResult{NextOffset: p.Request.Offset, Moved: p.Moved, From: n.self, Next: n.nextNode(stay, false)}
	p.setState(stay, true)
	return nil
}

// groupOf returns the group that a Put commits, or "".
func groupOf(o warmlog.PutOptions) string {
	if o.Commit == nil {
		return ""
	}
	return o.Commit.Group
}

// noteResults records the answer to a Put that this node has forwarded, for the next pull and the next read of a table.
func (n *Node) noteResults(group string, placed places, err error) {
	switch {
	case group == "":
	case err == nil:
		n.offsets.ExpectResults(group, placed.end())
	case errors.Is(err, warmlog.ErrMoved), errors.Is(err, ErrUnknownOutcome): // an attempt may have stored them
		n.changes.raise(unknownEnd)
	}
}
