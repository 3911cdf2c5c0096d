package readahead

import (
	"cmp"
	"slices"
	"sort"
	"strings"
	"time"
)

const (
	maxStreams         = 1 << 14
	maxStreamsPerQueue = 256
	// maxUnconfirmed is the number of first pulls of one name that are remembered, in case they are continued.
	maxUnconfirmed = 64
	// maxHorizon is the longest time for which bytes are kept for a stream, in seconds.
	maxHorizon = 2.0
	minHorizon = 1e-6
	// scanDensity is the demand from which on a scan replaces exact reads. It is below 1, because a scan also serves
	// readers that are not known yet.
	scanDensity = 0.9
)

// streams are the current readers. Each claims the part of the log that it will reach within the horizon. The horizon
// is as long as the memory allows, so slow and stopped readers claim little. The lock of the cache guards them.
type streams struct {
	readingQueues func() bool // see Options
	costs         *costs
	all           []*stream
	queues        map[Name]*queueStreams // by names without a group
	busy          int                    // streams within Read
	start         start
	round         uint64 // counts sums of demand

	// The results of the last survey.
	surveyed time.Duration
	horizon  float64    // seconds
	spread   int64      // of each convoy, in bytes
	leading  int        // streams that are too far in front of their convoy
	fast     []*stream  // memory for formConvoys
	claimed  []interval // disjoint, ascending
}

// queueStreams are the streams of one queue.
type queueStreams struct {
	all     []*stream
	counted uint64 // the last round that has counted the records of the queue
}

// interval is a half-open range of physical offsets.
type interval struct{ from, to int64 }

func (n Name) queue() Name { return Name{Topic: n.Topic, QueueID: n.QueueID} }

// enter returns the stream that a request continues, or a new one. spans are the records that it may get.
func (t *streams) enter(r *Request, spans []Span, now time.Duration) *stream {
	s := t.continued(r)
	if s == nil {
		s = t.add(r, now)
	} else if !r.SamePull {
		s.kind = sequential
	}
	s.filtered, s.relayed = r.Filter != nil, r.Relayed
	s.enter(spans, now)
	t.busy++
	return s
}

// leave ends the Read of a stream.
func (t *streams) leave(s *stream, r *Request, last Span, now time.Duration) {
	t.busy--
	s.leave(last, now)
	if s.next >= r.End {
		t.end(s)
	}
}

// continued returns the stream that a request continues, or nil.
func (t *streams) continued(r *Request) (best *stream) {
	q := t.queues[r.Name.queue()]
	if q == nil {
		return nil
	}
	index := r.Spans[0].Index
	distance := func(s *stream) int64 { return max(s.next-index, index-s.next) }
	for _, s := range q.all {
		if s.continuedBy(index) && s.name.Group == r.Name.Group && (best == nil || distance(s) < distance(best)) {
			best = s
		}
	}
	return best
}

// add returns a new stream. If there are too many, it has ended already.
func (t *streams) add(r *Request, now time.Duration) *stream {
	// The strings of a request can be parts of a large frame.
	name := Name{strings.Clone(r.Name.Group), strings.Clone(r.Name.Topic), r.Name.QueueID}
	s := &stream{
		name: name, left: now,
		pos: r.Spans[0].From, origin: r.Spans[0].From, moved: r.Spans[0].Size(), shape: shape{end: r.Spans[0].To},
	}
	s.queue = t.queues[name.queue()]
	if s.queue == nil {
		s.queue = &queueStreams{}
	}
	oldest, unconfirmed := s.queue.unconfirmed(name.Group)
	if unconfirmed >= maxUnconfirmed {
		t.end(oldest)
	}
	if len(t.all) >= maxStreams || len(s.queue.all) >= maxStreamsPerQueue {
		s.kind, s.ended = random, true
		return s
	}
	if r.SamePull || unconfirmed > 1 { // one can be a broker's look at the first message
		s.kind = random
	} else {
		s.start = t.start.add(s.pos, now)
		t.start.relayed = r.Relayed
	}
	s.queue.all = append(s.queue.all, s)
	t.queues[name.queue()] = s.queue
	t.all = append(t.all, s)
	return s
}

// unconfirmed counts the streams of a group that were never continued.
func (q *queueStreams) unconfirmed(group string) (oldest *stream, n int) {
	for _, s := range slices.Backward(q.all) {
		if s.kind != sequential && s.name.Group == group {
			oldest = s
			n++
		}
	}
	return oldest, n
}

// end ends a stream. The next survey removes it from the list of all.
func (t *streams) end(s *stream) {
	if s.ended {
		return
	}
	s.ended = true
	s.wake()
	s.queue.all = slices.DeleteFunc(s.queue.all, func(other *stream) bool { return other == s })
	if len(s.queue.all) == 0 {
		delete(t.queues, s.name.queue())
	}
}

// claim returns the number of bytes of the log in front of a stream that are worth keeping for it.
func (t *streams) claim(s *stream, now time.Duration) int64 {
	if s.ended || s.kind == random {
		return 0
	}
	horizon := t.horizon
	if s.beyondConvoy(s.pos) { // together they get as much as one other stream
		horizon /= float64(t.leading + 1)
	}
	return int64(min(s.pace(now), t.costs.scanRate()) * min(horizon, maxHorizon))
}

// The intervals of surveys, for each stream. They limit surveys to about 1 and 10 % of a processor.
const (
	routineSurvey = 10 * time.Microsecond
	urgentSurvey  = time.Microsecond
)

// surveyDue reports whether the last survey is older than one of these intervals.
func (t *streams) surveyDue(now, interval time.Duration) bool {
	return now-t.surveyed >= time.Duration(len(t.all)+50)*interval || t.horizon == 0
}

// survey ends idle streams, and finds the longest horizon at which all claims together fit into room bytes.
func (t *streams) survey(now time.Duration, room int64) {
	t.surveyed = now
	t.all = slices.DeleteFunc(t.all, func(s *stream) bool {
		if s.idle(now) > idleTime {
			t.end(s)
		}
		return s.ended
	})
	slices.SortFunc(t.all, func(a, b *stream) int { return cmp.Compare(a.pos, b.pos) })
	t.formConvoys(now, room/4*3)
	t.horizon = min(cmp.Or(1.5*t.horizon, maxHorizon), maxHorizon*float64(t.leading+1))
	for t.mergeClaims(now) > room && t.horizon > minHorizon {
		t.horizon *= 0.8
	}
}

// mergeClaims sets claimed, and returns its total size. The streams are sorted.
func (t *streams) mergeClaims(now time.Duration) (total int64) {
	t.claimed = t.claimed[:0]
	var last *convoy
	for _, s := range t.all {
		if s.convoy != nil && s.convoy != last {
			last = s.convoy
			t.addClaim(interval{last.rear, last.limit})
		}
		t.addClaim(interval{s.pos, s.pos + t.claim(s, now)})
	}
	for _, c := range t.claimed {
		total += c.to - c.from
	}
	return total
}

// addClaim merges a claim with the last ones that it reaches.
func (t *streams) addClaim(next interval) {
	for last := len(t.claimed) - 1; last >= 0 && next.from <= t.claimed[last].to; last-- {
		next = interval{min(next.from, t.claimed[last].from), max(next.to, t.claimed[last].to)}
		t.claimed = t.claimed[:last]
	}
	if next.to > next.from {
		t.claimed = append(t.claimed, next)
	}
}

// wants reports whether a stream is expected to need an extent. An exact read serves only the readers of its queue.
func (t *streams) wants(e *extent) bool {
	if e.owner != nil && !e.scanned &&
		!slices.ContainsFunc(e.owner.queue.all, func(s *stream) bool { return s.pos < e.to }) {
		return false
	}
	i := sort.Search(len(t.claimed), func(i int) bool { return t.claimed[i].to > e.from })
	return i < len(t.claimed) && t.claimed[i].from < e.to || e.unread()
}

// unread reports whether the stream that caused a read has yet to pass its extent.
func (e *extent) unread() bool { return e.owner != nil && !e.owner.ended && e.owner.pos < e.to }

// dense reports whether a scan of a part of the log is cheaper than the exact reads of all streams that claim it. The
// first pull of a stream is no reason for a scan by itself.
func (t *streams) dense(s *stream, in interval, now time.Duration) bool {
	if s.convoy != nil && s.convoy.dense && !s.beyondConvoy(in.from) {
		return true
	}
	t.round++
	demand := t.count(s)
	if demand >= scanDensity && s.kind == sequential {
		return true
	}
	for _, other := range t.all {
		if other == s || other.pos > in.to || other.pos+t.claim(other, now) <= in.from {
			continue
		}
		demand += t.count(other)
		if demand >= scanDensity {
			return true
		}
	}
	return false
}

// count returns the demand that a stream adds in this round. Streams of the same records share their exact reads, too,
// and so count once.
func (t *streams) count(s *stream) float64 {
	if s.queue.counted == t.round {
		return 0
	}
	if !s.filtered {
		s.queue.counted = t.round
	}
	// The discount makes up for scanDensity: in doubt, sparse readers leave the bandwidth to others.
	return s.shape.density(t.costs.requestBytes() / 5 * 4)
}
