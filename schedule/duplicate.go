package schedule

import (
	"context"
	"errors"
	"strconv"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/node/journal"
	"github.com/warmlog/warmlog/internal/store/parts"
)

// awaitOriginal returns the result of [Scheduler.Append] for a message whose unique key is taken. unconfirmed is the
// error of the wait for the journal, which includes the original if that is a timer.
func (s *Scheduler) awaitOriginal(
	ctx context.Context, d *parts.Duplicate, unconfirmed error,
) (ID, warmlog.Appended, error) {
	stored := warmlog.Appended(d.Place())
	if unconfirmed != nil {
		return 0, stored, unconfirmed
	}
	var err error
	if stored.Replicas, err = d.Wait(ctx); err != nil {
		return 0, stored, err
	}
	id, err := s.idAt(stored.PhysicalOffset)
	return id, stored, err
}

// idAt returns the ID of the waiting message at a physical offset. It is 0 if the record is gone, or is no timer.
func (s *Scheduler) idAt(physical int64) (ID, error) {
	v, _, err := s.store.Record(physical, nil)
	if errors.Is(err, warmlog.ErrGone) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	id, _ := strconv.ParseInt(string(v.Property(journal.PropSource)), 10, 64) // 0 without the property
	return ID(id), nil
}
