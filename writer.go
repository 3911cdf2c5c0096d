package warmlog

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/health"
)

// writer is the part of a Store that only a writable one has.
type writer struct {
	clean     chan struct{}   // wakes retention
	retainMu  sync.Mutex      // guards Retain; locked before using
	clock     clockWatch      // guarded by retainMu
	rolledEnd int64           // end of the segment that was last rolled by age; guarded by retainMu
	rolledAt  int64           // when, in ms since 1970
	closing   <-chan struct{} // closed when Close begins

	compactor atomic.Pointer[func(context.Context, int64, bool) error] // see Replica.SetCompactor

}

// keepLimits applies retention at intervals until ctx ends.
func (s *Store) keepLimits(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(s.Retention().Interval):
		case <-s.w.clean:
		}
		_, err := s.Retain(ctx)
		failed := err != nil && ctx.Err() == nil && !errors.Is(err, ErrClosed) // the store is marked closed before ctx ends
		if !failed {
			err = nil
		}
		s.health.Update(health.RetentionFailed, s.paths.CommitLog(), err)
	}
}

func (w *writer) wakeRetention() {
	select {
	case w.clean <- struct{}{}:
	default:
	}
}
