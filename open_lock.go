package warmlog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/backlogcache"
	"github.com/warmlog/warmlog/internal/store/checkpoint"
	"github.com/warmlog/warmlog/internal/store/recovery"
	"github.com/warmlog/warmlog/internal/store/snapshot"
)

// lockStore acquires the store's write lock, and opens the state file. After an error the caller calls unlock.
func (s *Store) lockStore(ctx context.Context) error {
	var err error
	s.lock, err = takeLock(ctx, s.paths, s.options)
	if err != nil {
		return err
	}
	if err := snapshot.Complete(s.paths); err != nil {
		return err
	}
	if locked := s.options.Events.Locked; locked != nil {
		if err := locked(); err != nil {
			return err
		}
	}
	s.backlog = backlogcache.Open(s.paths, s.options.BacklogCacheBytes, s.options.Logger)
	s.state, err = checkpoint.OpenStateFile(s.paths, s.options.Logger)
	if err != nil {
		return err
	}
	return recovery.Prepare(s.paths, s.state)
}

// lockPoll is the interval of attempts to get the lock. A blocking wait in the kernel could not be cancelled.
const lockPoll = 20 * time.Millisecond

// takeLock acquires the store's lock. It waits for up to Options.LockWait.
func takeLock(ctx context.Context, paths layout.Store, o Options) (*layout.Lock, error) {
	for until := time.Now().Add(o.LockWait); ; {
		l, err := layout.AcquireLock(paths)
		left := time.Until(until)
		if o.LockWait == 0 || !errors.Is(err, ErrInUse) {
			return l, err
		}
		if left <= 0 {
			return nil, fmt.Errorf("%w; waited %v", err, o.LockWait)
		}
		o.Events.Progress(Progress{Phase: fmt.Sprintf("waiting: %v", err)})
		select {
		case <-ctx.Done():
			return nil, errors.Join(ctx.Err(), err)
		case <-time.After(min(left, lockPoll)):
		}
	}
}

// unlock closes the index and the state file, and releases the lock, as far as the store has opened them.
func (s *Store) unlock() {
	if s.indexer != nil {
		_ = s.indexer.Close() // the next Open indexes what is missing
	}
	if s.state != nil {
		_ = s.state.Close() // each write was synced
	}
	if s.lock != nil {
		_ = s.lock.Release()
	}
}
