package warmlog

import (
	"context"
	"fmt"

	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/dispatch"
	"github.com/warmlog/warmlog/internal/store/segments"
)

// QueueStart is the offset of a queue's first message at or above a physical offset. That message may not exist yet.
type QueueStart = consumequeue.Start

// Numbering returns the offsets that the queues have at a physical offset, for [Replica.AdoptNumbering] in a store
// that lacks the log below it. Queues that begin with 0, or that are deleted later in the log, are omitted. It fails
// with [ErrGone] below the log, and with [ErrBeyond] above the high watermark.
func (r Replica) Numbering(ctx context.Context, at int64) (list []QueueStart, err error) {
	err = r.whileOpen(func() error {
		r.dispatch.CatchUp()
		if to := max(r.dispatch.Offset(), r.log.Min()); at > to {
			return fmt.Errorf("%w: the log is dispatched up to %d", ErrBeyond, to)
		}
		list, err = r.dispatch.Numbering(ctx, at)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("numbering at %d: %w", at, r.explained(err))
	}
	return list, nil
}

// AdoptNumbering gives a follower the result of [Replica.Numbering] at a physical offset. Without it, a queue whose
// messages had expired before the follower copied the log would begin at 0 again. Queues with messages in this log do
// not change. A log without segments begins at the offset, which must be the beginning of a segment.
//
// Everything is on disk when AdoptNumbering returns. After an error or a crash, call it again.
func (r Replica) AdoptNumbering(ctx context.Context, at int64, list []QueueStart) error {
	if err := r.adoptNumbering(ctx, at, list); err != nil {
		return fmt.Errorf("adopt the numbering at %d: %w", at, err)
	}
	return nil
}

func (s *Store) adoptNumbering(ctx context.Context, at int64, list []QueueStart) error {
	for _, one := range list {
		if !dispatch.ValidStart(one) {
			return fmt.Errorf("%w: offset %d of %.300q/%d", ErrInvalid, one.Offset, one.Topic, one.QueueID)
		}
	}
	x, err := s.holdFollower()
	if err != nil {
		return err
	}
	defer s.releaseFollower(x)
	if len(s.log.Segments()) == 0 && at != 0 {
		if err := s.beginLog(at, func() error { return s.appender.Begin(at) }); err != nil {
			return s.explained(err)
		}
	}
	begin, end := s.log.Min(), s.appender.End()
	if at > end {
		return fmt.Errorf("%w: the log ends at %d", ErrBeyond, end)
	}
	if begin == 0 { // the log has all messages
		return nil
	}
	s.dispatch.CatchUp()
	moved, err := s.dispatch.ContinueQueues(ctx, list)
	if err != nil {
		return s.explained(err)
	}
	if len(moved) > 0 || begin == end {
		layout.RecordExpired(s.paths, begin) // or the journal and backups take the missing part for a loss
	}
	// The queue table is enough for now. The files of 100,000 queues take seconds, in which the leader's retention can
	// delete the segment that this store is about to copy.
	defer s.dispatch.KeepNumbering(moved)
	if err := x.Save(ctx); err != nil {
		return err
	}
	layout.RecordNumbered(s.paths)
	return nil
}

// beginLog runs an operation that creates the first segment of a follower at a physical offset. It records first that
// the leader has deleted the log below, or the journal and backups would take that part for a loss.
func (s *Store) beginLog(at int64, create func() error) error {
	if below, known, _ := layout.ReadExpired(s.paths); known && below == at { // as in a new store
		return create()
	}
	return segments.WithEvidence(s.log, s.paths, s.reserve, layout.Expiry{Below: at, RecordsEnd: at}, create)
}

// IsNumbered reports whether the store certainly needs no [Replica.AdoptNumbering]: since the last [Replica.StartOver]
// its log has begun at 0, or it has adopted a numbering.
func (r Replica) IsNumbered() bool { return r.log.Min() == 0 || layout.IsNumbered(r.paths) }
