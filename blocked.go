package warmlog

import (
	"context"

	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/files/mapfile"
)

// appendOffset returns the end of a queue for its first append. It updates the queue's condition AppendBlocked.
func (s *Store) appendOffset(ctx context.Context, q *consumequeue.Queue) (int64, error) {
	dir := consumequeue.Dir(s.paths.ConsumeQueue(), q.Topic(), q.ID())
	_, end, err := q.Bounds(ctx)
	switch {
	case err == nil:
		s.health.Unblock(dir)
	case !s.closed.Load() && !mapfile.AtLimit(err):
		s.health.Block(dir, err, func() error {
			return s.whileOpen(func() error {
				_, _, err := q.Bounds(context.Background())
				return err
			})
		})
	}
	return end, err
}
