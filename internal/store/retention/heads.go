package retention

import (
	"context"
	"maps"
	"time"

	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/files/timesearch"
	"github.com/warmlog/warmlog/internal/store/age"
	"github.com/warmlog/warmlog/internal/store/record"
	"github.com/warmlog/warmlog/internal/store/trim"
	"github.com/warmlog/warmlog/internal/store/view"
)

// heads are the oldest messages that the queues show, by the generation of each queue. With them, a check of 100,000
// queues reads only those that have changed (TestRepeatedChecksOfManyQueuesReadNothing).
type heads map[*generation.Generation]head

// head is the first message of a queue.
type head struct {
	off           int64
	isMissing     bool  // the queue was empty, and has ended at off
	physical, end int64 // of its record
	time          int64 // its store time, or the time of its place once the store time has not been enough
}

// forgetEnded drops the heads of deleted and truncated queues.
func (all heads) forgetEnded() {
	maps.DeleteFunc(all, func(g *generation.Generation, _ head) bool { return g.Ended() })
}

// keep remembers a head. The generation is nil for a queue that was just being added.
func (all heads) keep(g *generation.Generation, h head) {
	if g != nil {
		all[g] = h
	}
}

// read returns the head of a queue, which has the offset low. present is the generation of that offset.
func (all heads) read(ctx context.Context, q view.Queue, present *generation.Generation, low int64) (head, error) {
	if known, ok := all[present]; ok && known.off == low && !known.isMissing {
		return known, nil
	}
	v, err := q.Reader().Read(ctx, low)
	if err != nil {
		return head{}, err
	}
	h := head{off: low, physical: v.PhysicalOffset(), end: record.End(v), time: v.StoreTimestamp()}
	all.keep(present, h)
	return h, nil
}

// showsBelow reports whether readers get a message of a queue that lies below a physical offset.
func (all heads) showsBelow(ctx context.Context, q view.Queue, physical int64) (bool, error) {
	present := q.Generation()
	if point, err := q.TrimPoint(ctx); err != nil || point >= physical {
		return false, err
	}
	low, end, err := q.Bounds(ctx)
	if err != nil || low == end {
		return false, err
	}
	first, err := all.read(ctx, q, present, low)
	if record.IsAbsent(err) {
		boundary, err := q.OffsetAt(ctx, physical)
		return boundary > low, err
	}
	return first.physical < physical, err
}

// expirySearch finds the leading messages of a queue that are older than a time.
type expirySearch struct {
	heads  heads
	clock  *age.Reading
	queue  view.Queue
	maxAge time.Duration
	before int64 // ms since 1970
	logMin int64 // physical offset where the log begins
	// isOrdered is set if the store times of the log do not fall.
	isOrdered bool
	// isOldBelow is set if another node or the archive may have messages below logMin, and these are old.
	isOldBelow bool
}

// boundary is the place after a message, in its queue and in the log. The zero value lies before all messages.
type boundary struct{ off, physical int64 }

// find is the [findFunc] of ages, for the queue of the search. ok is false if readers get no old message any more. A
// corrupt message expires with the next intact one.
func (s *expirySearch) find(ctx context.Context, q view.Queue) (_ removal, ok bool, _ error) {
	present := q.Generation()
	after, err := s.findInLog(ctx, present)
	isInLog := after.physical > 0
	if mayHaveOld := isInLog || s.isOldBelow; err != nil || !mayHaveOld {
		return removal{}, false, err
	}
	b, err := q.Beginning(ctx)
	if !isInLog && b.Shown < b.Local {
		after = boundary{b.Local, s.logMin}
	}
	point := trim.Point{Topic: q.Topic(), QueueID: q.ID(), Physical: after.physical}
	one := removal{Point: point, from: b.First, to: after.off, generation: present, age: s.maxAge}
	return one, after.physical > 0, err
}

// findInLog returns the boundary after the last old message in this log.
func (s *expirySearch) findInLog(ctx context.Context, present *generation.Generation) (boundary, error) {
	if s.rulesOut(present) {
		return boundary{}, nil
	}
	low, end, err := s.queue.Bounds(ctx)
	if err != nil {
		return boundary{}, err
	}
	if low == end {
		s.heads.keep(present, head{off: end, isMissing: true})
		return boundary{}, nil
	}
	if stays, err := s.headStays(ctx, present, low); stays || err != nil {
		return boundary{}, err
	}
	r := s.queue.Reader()
	young, after, err := s.findYoung(ctx, r, low, end)
	if err == nil && after.physical > 0 && !s.clock.IsOlder(after.physical, s.before) { // a store time was wrong
		after, err = s.findOld(ctx, r, low, young)
	}
	if err != nil || present.Ended() {
		return boundary{}, err
	}
	return after, nil
}

// rulesOut reports whether an earlier head shows that no message is old: within a generation, a head never moves back.
// That saves the present bounds, which cost a read of each queue after the deletion of a segment.
func (s *expirySearch) rulesOut(present *generation.Generation) bool {
	h, isKnown := s.heads[present]
	if h.isMissing {
		end, ok := s.queue.KnownEnd()
		return ok && end == h.off
	}
	return isKnown && s.isOrdered && age.IsPlainlyYoung(h.time, s.before, s.clock.Now)
}

// headStays reports whether the first message is too young. It reads nothing if that was so at the last check.
func (s *expirySearch) headStays(ctx context.Context, present *generation.Generation, low int64) (bool, error) {
	h, err := s.heads.read(ctx, s.queue, present, low)
	switch {
	case record.IsAbsent(err):
		return false, nil
	case err != nil:
		return false, err
	case age.IsPlainlyYoung(h.time, s.before, s.clock.Now):
		return true, nil
	case s.clock.IsOlder(h.end, s.before):
		return false, nil
	}
	h.time = s.clock.TimeAt(h.end)
	s.heads.keep(present, h)
	return true, nil
}

// findYoung returns the first message between two offsets whose own store time keeps it, and the boundary after the
// last intact message before that one.
//
// The steps double until one finds such a message, and then halve. So the reads depend on the number of expired
// messages, not on the length of the queue. If the clock was set back, an old time proves nothing about the messages
// before it, and each one is read.
func (s *expirySearch) findYoung(ctx context.Context, r *record.Reader, low, end int64) (int64, boundary, error) {
	var after boundary
	grows := s.isOrdered
	for step := int64(1); low < end && step > 0; {
		off := min(low+step, end) - 1
		v, err := r.Read(ctx, off)
		isAbsent := record.IsAbsent(err)
		isYoung := err == nil && age.IsPlainlyYoung(v.StoreTimestamp(), s.before, s.clock.Now)
		switch {
		case isAbsent && off == low:
			low++
		case isAbsent, isYoung:
			step, grows = (off-low+1)/2, false
		case err != nil:
			return 0, after, err
		default:
			low, after = off+1, boundary{off + 1, record.End(v)}
			if grows {
				step *= 2
			}
		}
	}
	return low, after, nil
}

// findOld returns the boundary after the last message between two offsets whose place is old.
func (s *expirySearch) findOld(ctx context.Context, r *record.Reader, low, end int64) (after boundary, err error) {
	search := timesearch.Search{Min: low, Max: end, TimeAt: func(off int64) (int64, bool, error) {
		v, err := r.Read(ctx, off)
		if record.IsAbsent(err) {
			return 0, false, nil
		}
		if err != nil {
			return 0, false, err
		}
		time := s.clock.TimeAt(record.End(v))
		if time < s.before && off >= after.off {
			after = boundary{off + 1, record.End(v)}
		}
		return time, true, nil
	}}
	_, err = search.Lower(s.before, s.before)
	return after, err
}
