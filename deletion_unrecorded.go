package warmlog

import (
	"context"
	"fmt"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/trim"
)

// This file is for earlier releases. Up to 0.5 a deletion has no record, so its tombstones travel beside the log, and
// nodes can disagree on them after a fail-over.

// ApplyDeletions adds the tombstones of a master to a slave. A new one must arrive before the log passes its position.
// Otherwise the error is [ErrDiscontinuous].
//
// A slave needs this only for deletions of releases up to 0.5. Later ones are records, which it applies once they are
// below its high watermark. A tombstone that it gets here holds even if its record never arrives.
func (r Replica) ApplyDeletions(list []Deletion) error {
	var news []Deletion
	err := r.whileOpen(func() (err error) {
		news, err = r.applyDeletions(list)
		return err
	})
	for _, one := range news {
		r.options.Events.Deleted(one)
	}
	return err
}

// applyDeletions is ApplyDeletions without the event. It returns the deletions that are new. The caller has passed the
// gate.
func (s *Store) applyDeletions(list []Deletion) ([]Deletion, error) {
	if s.Role() != getmessage.Slave {
		return nil, fmt.Errorf("%w: the store is the master", ErrRole)
	}
	var news []Deletion
	for _, one := range list {
		if !trim.IsQueueName(one.Topic, one.QueueID) {
			return nil, fmt.Errorf("%w: deletion of %.300q/%d", ErrInvalid, one.Topic, one.QueueID)
		}
		known, ok := s.tombstones.Lookup(one.Topic, one.QueueID)
		known = max(known, s.tombstones.Written().Below(one.Topic, one.QueueID))
		isKnown := (ok || known > 0) && known >= one.Position
		if isKnown || one.Position < s.log.Min() { // a tombstone below the log has expired here
			continue
		}
		if end := s.appender.End(); one.Position < end {
			const format = "%w: deletion of %s/%d at %d, the log ends at %d"
			return nil, fmt.Errorf(format, ErrDiscontinuous, one.Topic, one.QueueID, one.Position, end)
		}
		news = append(news, one)
	}
	if len(news) == 0 {
		return nil, nil
	}
	if err := s.dispatch.AddTombstones(news); err != nil {
		return nil, err
	}
	return news, nil
}

// replaceTombstones is parts.Parts.ReplaceTombstones.
func (s *Store) replaceTombstones(ctx context.Context, list []Deletion) error {
	var abandoned, missed []Deletion
	for _, one := range list {
		if !trim.IsQueueName(one.Topic, one.QueueID) || one.Position < 0 {
			return fmt.Errorf("%w: deletion of %.300q/%d at %d", ErrInvalid, one.Topic, one.QueueID, one.Position)
		}
		if own := s.tombstones.Below(one.Topic, one.QueueID); own < one.Position {
			missed = append(missed, one)
		} else if own > one.Position {
			one.Position = own
			abandoned = append(abandoned, one)
		}
	}
	replace := func() error {
		x, err := s.holdFollower()
		if err != nil {
			return err
		}
		defer s.releaseFollower(x)
		// The log does not tell where a restored queue continues whose messages have all expired.
		if err := layout.ForgetNumbered(s.paths); err != nil {
			return err
		}
		return s.rebuildQueues(ctx, x, list)
	}
	var err error
	if s.groups != nil {
		err = s.groups.WithdrawDeletions(abandoned, replace)
	} else {
		err = replace()
	}
	if err == nil {
		s.reportDeleted(missed)
	}
	return err
}
