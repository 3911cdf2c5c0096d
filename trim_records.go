package warmlog

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/trim"
	"github.com/warmlog/warmlog/internal/store/view"
	"github.com/warmlog/warmlog/internal/store/work"
)

// writtenTrims has the trim points that are in the log, and may not be dispatched yet. Without it, concurrent or
// repeated trims of one queue would each count as the one that frees it, and use up the reserve of a full disk
// (TestConcurrentTrimsLeaveTheReserveToOtherQueues).
type writtenTrims struct {
	mu     sync.Mutex // held while trim records are classified and appended; locked after gate.slow, before gate.using
	points map[consumequeue.Named]int64
	term   int64
	last   submitted // the last record
}

// forgetLocked drops the points of an earlier term, and those that the table of trims has at a dispatched offset.
func (w *writtenTrims) forgetLocked(term, dispatched int64) {
	if w.term != term {
		w.term, w.last = term, submitted{}
	}
	if w.last.end <= dispatched {
		w.points = map[consumequeue.Named]int64{}
	}
}

// lastPointLocked returns the highest trim point of a queue in the log, or 0. The caller holds writtenTrims.mu.
func (s *Store) lastPointLocked(ctx context.Context, q consumequeue.Named) (int64, error) {
	applied, err := s.trims.Below(ctx, q.Topic, q.ID)
	return max(applied, s.writtenTrims.points[q]), err
}

// wantedTrim is a trim point with the offset at which its queue then begins, or 0 if the caller does not know that.
type wantedTrim struct {
	trim.Point
	below int64
}

// appendPoints appends the records of some trim points, unless earlier ones cover them. It returns the last record.
// After an error, a part may be written.
//
// The points share one origin, that of the one that frees least. So several fail together on a full disk, and retention
// deletes their segment without them.
func (s *Store) appendPoints(
	ctx context.Context, class work.Class, term int64, cause trim.Cause, all ...wantedTrim,
) (submitted, error) {
	w := &s.writtenTrims
	w.mu.Lock()
	defer w.mu.Unlock()
	w.forgetLocked(term, s.dispatch.Offset())
	var points []trim.Point
	class.Origin = work.Releasing
	for _, p := range all {
		earlier, err := s.lastPointLocked(ctx, p.Queue())
		if err != nil {
			return submitted{}, err
		}
		if p.Physical <= earlier {
			continue
		}
		points = append(points, p.Point)
		if class.Origin == work.Partial { // no point frees less
			continue
		}
		if origin := s.originOfTrim(ctx, p, earlier); origin != work.Releasing {
			class.Origin = origin
		}
	}
	frees := class.Origin != work.Partial
	if frees && s.hasFullSlave() {
		class.ReplicasOptional = true // the slave cannot return before it has this record
	}
	for _, m := range trim.Messages(points, s.SegmentSize()) {
		m.ReconsumeTimes = int32(cause)
		if frees {
			m.Flag = trim.FlagFrees
		}
		at, _, err := s.Replica().submitAs(ctx, class, term, Ordinary, m)
		if err != nil {
			return submitted{}, err
		}
		w.last = submitted{at[0].PhysicalOffset + int64(at[0].Size), s.replicas.Load(), class.ReplicasOptional}
	}
	for _, p := range points {
		if p.Offset == 0 {
			w.points[p.Queue()] = p.Physical
		}
	}
	return w.last, nil
}

// hasFullSlave reports whether the replicas refuse appends because the disk of a slave is full.
func (s *Store) hasFullSlave() bool { return errors.Is(s.replicasRefusal(), parts.ErrFullSlave) }

// originOfTrim returns the origin of a trim point. earlier is the last point of its queue, which readers may not see
// yet, or 0.
//
// A trim that cannot be judged, because its queue cannot be read, is valid nevertheless. It counts as freeing nothing.
func (s *Store) originOfTrim(ctx context.Context, p wantedTrim, earlier int64) work.Origin {
	if p.Physical <= s.log.Min() { // the master has freed this segment already, and its slaves are to follow
		return work.Passing
	}
	q, ok := s.view.Recorded().Find(p.Topic, p.QueueID)
	if !ok || s.isFarFromExit(q, p.below, earlier) {
		return work.Partial
	}
	from, fromErr := q.OffsetAt(ctx, earlier)
	to, toErr := q.OffsetAt(ctx, p.Physical)
	if fromErr != nil || toErr != nil {
		return work.Partial
	}
	return s.work.ExitOf(ctx, p.Topic, p.QueueID).OriginOfTrim(from, to)
}

// isFarFromExit reports whether one entry shows that a trim below an offset frees nothing. That holds for most trims of
// a backlog, which the searches in the files of their queue would make four times slower.
func (s *Store) isFarFromExit(q view.Queue, below, earlier int64) bool {
	if end, _ := q.KnownEnd(); below == 0 || below >= end {
		return false
	}
	oldestEnd := s.log.Min() + s.log.SegmentSize()
	if earlier >= oldestEnd { // the queue has left the oldest segment before
		return true
	}
	next, err := q.Reader().Entry(below)
	return err == nil && next.Real() && next.Offset < oldestEnd
}

// adviseTrim adds to the refusal of a trim which one the reserve has space for. first is where the queue begins.
func (s *Store) adviseTrim(ctx context.Context, p trim.Point, first, below int64, refusal error) error {
	exit := s.work.ExitOf(ctx, p.Topic, p.QueueID)
	next := exit.Next(first)
	if below >= next {
		next = exit.End()
	}
	if below >= next {
		return refusal
	}
	const format = "the rest of the disk is kept for trims that free a segment, such as one below %d or more: %w"
	return fmt.Errorf(format, next, refusal)
}
