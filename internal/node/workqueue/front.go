package workqueue

import (
	"context"

	"github.com/warmlog/warmlog/internal/node/journal"
	"github.com/warmlog/warmlog/internal/store/work"
)

// takeFront takes messages of the group's first segment if the disk is full. Only those of the oldest segment are sure
// to find space for [Group.Forward].
func (g *Group) takeFront(ctx context.Context, max int, b *Batch) (c *Confirmation, err error) {
	_, err = g.front.Read(ctx, func(end work.Position) (bool, error) {
		result, err := g.take(ctx, Request{Topic: end.Topic, QueueID: end.QueueID, Max: max, below: end.Offset}, b)
		c = result.confirmation
		return len(b.Leases) > 0, err
	})
	return c, err
}

// untaken returns the first message that was never taken, for each queue of Options.Topics that has one.
func (g *Group) untaken(ctx context.Context) (all []work.Position, err error) {
	a, err := g.findAgenda()
	if err == nil {
		err = g.catchUp(ctx)
	}
	if err != nil {
		return nil, unlessPaused(err)
	}
	a.update(g.store.Now().UnixMilli())
	queues := a.unfinished()
	err = g.journal.Do(ctx, g.repeatable().class, func(st *journal.State) error {
		for _, req := range queues {
			q := g.queue(req.Topic, req.QueueID)
			cursor, _ := st.Table(q.cursor).First()
			low, high, err := g.bounds(ctx, st, q)
			if next := max(cursor.Value, low); err == nil && next < high { // the turn of the queue returns the error
				all = append(all, work.Position{Topic: req.Topic, QueueID: req.QueueID, Offset: next})
			}
		}
		return nil
	})
	return all, unlessPaused(err)
}
