package warmlog

import (
	"cmp"
	"context"
	"fmt"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
)

// Sync waits until all changes so far are as safe as an append, and readers see them. They then have the store's
// durability, and as many replicas as an append needs. So a Written store does not wait for the disk. Concurrent calls
// share their waits, and Sync writes nothing if the log has all changes.
//
// It covers every call that has returned, also one whose own wait has failed: appends, [Store.PutAsync], trims,
// deletions, timers, and the receipts and acknowledgements of package group. In the store of a node it also covers
// topics, commits, resets and deleted groups. It does not wait for callbacks, so a callback may call it.
//
// Sync fails like an append at a slave, while replicas are missing, and if the role changes during the call. It says
// nothing of changes that an earlier fail-over has lost. The error is [ErrNoSpace] if a full disk keeps the progress of
// a group in memory. All other changes are safe then.
func (s *Store) Sync(ctx context.Context) error {
	term, r := s.Replica().Term(), s.replicas.Load()
	if err := s.admitSync(); err != nil {
		return err
	}
	unsaved := s.work.SaveAll(ctx)
	if s.groups != nil {
		unsaved = cmp.Or(s.groups.RecordAll(ctx, term), unsaved)
	}
	end := s.appender.End()
	err := s.publish(ctx, end)
	if err == nil && r.waits() {
		_, err = r.held(ctx, end)
	}
	if err == nil {
		err = s.dispatch.AwaitVisible(ctx)
	}
	return cmp.Or(err, s.checkTerm(term), unsaved)
}

// admitSync is the part of [Store.admit] that does not depend on disk space.
func (s *Store) admitSync() error {
	if s.readOnly {
		return ErrReadOnly
	}
	if s.closed.Load() {
		return ErrClosed
	}
	if err := s.replicasRefusal(); err != nil {
		return err
	}
	if s.Role() != getmessage.Master {
		return parts.Of(s).RefuseAsSlave(fmt.Errorf("%w: the store is a slave", ErrRole))
	}
	return s.health.Failure()
}

// publish waits until the log has the store's durability up to a physical offset, also if its records are buffered.
func (s *Store) publish(ctx context.Context, end int64) error {
	if err := s.appender.Publish(); err != nil {
		return err
	}
	return s.commit(ctx, end, StoreDefault)
}
