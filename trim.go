package warmlog

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/trim"
	"github.com/warmlog/warmlog/internal/store/view"
	"github.com/warmlog/warmlog/internal/store/work"
)

// Trim removes the messages of a queue below an offset. The others keep their offsets, and new messages continue the
// numbering, also if none is left. A reader below the offset gets the same report as after retention:
// getmessage.OffsetTooSmall with Batch.Lost, or [ErrGone].
//
// Trim returns once the change is on disk, and as many replicas have it as an append needs. It works above
// Retention.RefuseAbove. The disk space comes back by whole segments: the next check of [Retention], or [Store.Retain],
// deletes the oldest segment when no queue has a message in it any more. That needs no limit.
//
// In the store of a node, the earlier commits in the queue become as durable as the trim. To remove what all groups
// have consumed, use Retention.TrimConsumed instead.
//
// On a full disk, the store has space for the trims that free it: one that takes a queue out of the oldest segment, and
// one that empties a queue. After a few hundred others it returns [ErrNoSpace], with the offset that would succeed. A
// consumer that trims after each batch goes on reading then, and a later trim covers the refused ones.
// The space for those other trims comes back with the next deleted segment. With bodies of less than about 60 bytes in
// many queues, the trims out of a segment can take more space than the segment frees, so they are refused, too, after a
// few segments. Let the consumers read on then: a trim to the end of a queue still works.
//
// A master that refuses appends because the disk of a slave is full still accepts the trims that free a segment, since
// the slave needs them to return. They help only a slave that is a few dozen KiB behind, because it must also store
// the records before them.
//
// The bytes of trimmed messages stay in the log until their segment is deleted. Until then [Store.Records],
// [Store.Record] returns them, and so does a RocketMQ broker that opens the store.
//
// At a node, Trim also removes the messages that only other nodes still have. It does not wait for those nodes.
//
// An offset at or below the first message changes nothing. The error is [ErrInvalid] for a negative offset, for one
// beyond [Store.QueueEnd], and for a topic of waiting work such as [JournalTopic]. It is [ErrUnknownQueue] if the store
// has no such queue, and [ErrRole] at a slave. After an error of the wait the trim can still take effect. It is safe to
// repeat.
func (s *Store) Trim(ctx context.Context, topic string, id int32, below int64) error {
	return s.inner().TrimFor(ctx, work.Call{}, topic, id, below)
}

// TrimFor implements [parts.Calls].
func (s inner) TrimFor(ctx context.Context, call work.Call, topic string, id int32, below int64) error {
	return s.trimError(s.trim(ctx, call, topic, id, below), topic, id, below)
}

// CheckTrim implements [parts.Calls].
func (s inner) CheckTrim(topic string, id int32, below int64) error {
	return s.trimError(checkTrim(topic, id, below), topic, id, below)
}

func (s *Store) trimError(err error, topic string, id int32, below int64) error {
	if err != nil {
		return fmt.Errorf("trim %.300s/%d below %d: %w", topic, id, below, s.explained(err))
	}
	return nil
}

// checkTrim returns an error if no store takes a trim.
func checkTrim(topic string, id int32, below int64) error {
	switch {
	case trim.IsSystemTopic(topic):
		return fmt.Errorf("%w: the topic is reserved for waiting work or a table", ErrInvalid)
	case below < 0:
		return fmt.Errorf("%w: the offset is negative", ErrInvalid)
	case !trim.IsQueueName(topic, id):
		return ErrUnknownQueue
	}
	return nil
}

func (s *Store) trim(ctx context.Context, call work.Call, topic string, id int32, below int64) error {
	term := s.term()
	switch fault := checkTrim(topic, id, below); {
	case s.readOnly:
		return ErrReadOnly
	case fault != nil:
		return fault
	case s.Role() != getmessage.Master:
		return parts.Of(s).RefuseAsSlave(fmt.Errorf("%w: only the master trims", ErrRole))
	}
	q, err := s.queue(ctx, topic, id)
	if err != nil {
		return err
	}
	q = q.Recorded() // a crash can shorten the queue, and so lower the beginning that a limit gives it
	first, end, err := q.Bounds(ctx)
	if err != nil {
		return err
	}
	if below > end {
		return fmt.Errorf("%w: the queue ends at %d", ErrInvalid, end)
	}
	point, ok, err := q.PointAt(ctx, below)
	if err != nil {
		return err
	}
	if !ok && below <= first {
		if wasTrimmed, err := q.HasTrimmedBelow(ctx, below); err != nil || !wasTrimmed {
			return err
		}
		// Readers can see an earlier trim before it is on disk.
		return s.awaitTrim(ctx, term, s.dispatch.TrimQueue().LastEnd())
	}
	if !ok {
		return nil
	}
	if ctx, err = s.admitContext(ctx); err != nil {
		return err
	}
	if s.groups != nil {
		if err := s.groups.BeforeTrim(ctx, []consumequeue.Named{point.Queue()}); err != nil {
			return err
		}
	}
	written, err := s.appendPoints(ctx, work.Class{Call: call}, term, trim.ByUser, wantedTrim{point, below})
	if errors.Is(err, ErrNoSpace) {
		return s.adviseTrim(ctx, point, first, below, err)
	}
	if err != nil {
		return err
	}
	return s.awaitTrim(ctx, term, written.end)
}

// TrimToCount implements [parts.Appends].
func (s inner) TrimToCount(ctx context.Context, term int64, topic string, count int64) error {
	queues := s.view.Recorded()
	var wanted []wantedTrim
	var trimmed []consumequeue.Named
	for _, id := range queues.IDs(topic) {
		q, ok := queues.Find(topic, id)
		if !ok {
			continue
		}
		end, err := q.End(ctx)
		if err != nil {
			return err
		}
		point, ok, err := q.PointAt(ctx, max(end-count, 0))
		if err != nil {
			return err
		}
		if ok {
			wanted, trimmed = append(wanted, wantedTrim{point, end - count}), append(trimmed, point.Queue())
		}
	}
	if s.groups != nil && len(trimmed) > 0 {
		if err := s.groups.BeforeTrim(ctx, trimmed); err != nil {
			return err
		}
	}
	_, err := s.appendPoints(ctx, work.Class{}, term, trim.ByLimit, wanted...)
	return err
}

// awaitTrim waits until the log of a term is on disk, replicated and dispatched up to a physical offset.
func (s *Store) awaitTrim(ctx context.Context, term, end int64) error {
	r := s.inner()
	if err := r.AwaitHeld(ctx, end); err != nil {
		return err
	}
	if err := r.Await(ctx, func() bool { return s.log.Max() >= end || r.Term() != term }); err != nil {
		return err
	}
	if err := s.dispatch.AwaitVisible(ctx); err != nil {
		return err
	}
	return s.checkTerm(term)
}

// Term implements [retention.Trimmer].
func (h retentionHost) Term() int64 { return h.s.term() }

// HasFullSlave implements [retention.Trimmer].
func (h retentionHost) HasFullSlave() bool { return h.IsMaster() && h.s.hasFullSlave() }

// OriginOf implements [retention.Trimmer].
func (h retentionHost) OriginOf(ctx context.Context, term int64, p trim.Point, below int64) (work.Origin, bool) {
	w := &h.s.writtenTrims
	w.mu.Lock()
	defer w.mu.Unlock()
	w.forgetLocked(term, h.s.dispatch.Offset())
	earlier, _ := h.s.lastPointLocked(ctx, p.Queue()) // AppendPoints returns the error
	if p.Physical <= earlier {
		return work.Partial, false
	}
	return h.s.originOfTrim(ctx, wantedTrim{p, below}, earlier), true
}

// AppendPoints implements [retention.Trimmer]. A fail-over that loses the records only delays the removal, so they
// need no replica.
func (h retentionHost) AppendPoints(
	ctx context.Context, term int64, points []trim.Point,
) (func(context.Context) error, error) {
	class := work.Class{ReplicasOptional: true}
	wanted := make([]wantedTrim, len(points))
	for i, p := range points {
		wanted[i].Point = p
	}
	written, err := h.s.appendPoints(ctx, class, term, trim.ByLimit, wanted...)
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context) error { return h.s.awaitSubmitted(ctx, class, written) }, nil
}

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
		at, _, err := s.inner().Submit(ctx, class, term, m)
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
func (s *Store) hasFullSlave() bool {
	return errors.Is(s.inner().ReplicasRefusal(), parts.ErrFullSlave)
}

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
