package journal

import (
	"context"
	"fmt"

	"github.com/warmlog/warmlog/internal/store/work"
)

// postponements has the waiting messages whose delivery has failed, by ID. The log does not have the causes.
type postponements struct{ failed map[int64]error }

// Postpone gives a waiting message whose delivery has failed a later due time, so that it blocks no others.
func (s *State) Postpone(ctx context.Context, k Key, r Row, due int64, cause error) error {
	r.Due = due
	if err := s.Write(ctx, work.Class{}, nil, Change{Key: k, Row: r}); err != nil {
		return err
	}
	if s.failed == nil {
		s.failed = map[int64]error{}
	}
	s.failed[r.ID] = cause
	return nil
}

// Postponed returns the cause of [State.Postpone] for one of the messages that still wait, or nil.
func (s *State) Postponed() error {
	for id, cause := range s.failed {
		if _, _, waits := s.findWaiting(id); waits {
			return fmt.Errorf("waiting message %d is postponed: %w", id, cause)
		}
		delete(s.failed, id)
	}
	return nil
}
