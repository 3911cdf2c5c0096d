package warmlog

import (
	"context"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/store/view"
)

// After a crash or a fail-over, a group gets messages again that the MaxMessages of its topic hides from all other
// readers. repeats.go in internal/store/retention has the reason and the bounds.

// mayRepeat reports whether a request is that of such a group. first is where the queue begins for other readers.
func (s *Store) mayRepeat(ctx context.Context, q view.Queue, req *getmessage.Request, first int64) bool {
	if s.catalog == nil || s.readOnly || req.Group == "" || s.Role() != getmessage.Master {
		return false
	}
	lost := s.retention.LostCommits()
	if lost <= s.log.Min() {
		return false
	}
	// After an error the group is told of the loss.
	if trimmed, _, err := q.Recorded().Bounds(ctx); err != nil || req.Offset < trimmed {
		return false
	}
	if formerEnd, err := q.NumberAt(lost); err != nil || first > formerEnd {
		return false
	}
	return generation.IsOfWorkQueue(req) || s.groups.HasOffsetUpTo(req.Topic, req.Group, req.QueueID, req.Offset)
}

// getRepeated answers a request for which mayRepeat holds. Slaves hide those messages, so it involves none.
func (s *Store) getRepeated(ctx context.Context, q view.Queue, req getmessage.Request, b *getmessage.Batch) error {
	shown, err := q.Recorded().ForPulls(ctx)
	if err != nil {
		return err
	}
	generation.SetMovable(&req, true) // so that the master does not fetch
	err = s.reader.Get(ctx, shown, &req, b)
	b.Decision.SuggestSlave = false
	return err
}
