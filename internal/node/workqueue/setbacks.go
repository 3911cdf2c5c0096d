package workqueue

import (
	"context"
	"time"

	"github.com/warmlog/warmlog/internal/node/journal"
)

// Retention.TrimConsumed must learn of each group that is new or goes back: see retention.Fence.

// maxAnnouncement limits the time for which Open waits for retention, the disk and the slaves.
const maxAnnouncement = 3 * time.Second

// announce makes an open group known to Retention.TrimConsumed in a topic. The journal gets the version 0 in queue 0,
// and no cursor, which would take the choice of Request.Start away. After a failure, as at a slave, the group counts
// while it is open, and for good once it has taken a message.
func (g *Group) announce(topic string) {
	if !g.fence.Guards(topic) {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), maxAnnouncement)
	defer cancel()
	class := g.repeatable().class
	err := g.journal.Commit(ctx, class, func(st *journal.State) error {
		for k := range st.KeysOf(g.name) {
			if k.Topic == topic {
				return nil
			}
		}
		g.fence.Note(topic)
		return st.Write(ctx, class, nil, journal.Change{Key: g.queue(topic, 0).version()})
	})
	if err != nil {
		g.fence.Note(topic)
	}
	g.fence.Await(ctx, topic)
}

// setBack is called with the lock of the journal held, before the group gets its first cursor in a queue, or a lower
// one. It returns the first offset that no trim under way removes. low is the first one that readers see.
func (g *Group) setBack(q queue, low int64) int64 {
	g.fence.Note(q.cursor.Topic)
	return max(low, g.fence.First(q.cursor.Topic, q.cursor.QueueID))
}
