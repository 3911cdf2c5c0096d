package metrics

import (
	"maps"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/node/topiclag"
)

const (
	// rateWindow is the time over which the rates of a group are measured, if the updates are frequent enough.
	rateWindow = 30 * time.Second
	// minRateSpan is the shortest time that gives a rate.
	minRateSpan = time.Second
	// commitInterval is that of RocketMQ's clients. A group that keeps up lags by the messages of about that time.
	commitInterval = 5 * time.Second
	// stalledAfter is the time without a commit from which a group does not catch up.
	stalledAfter = 3 * commitInterval
	// forgetAfter is how long the samples of a group are kept after its last update.
	forgetAfter = 5 * time.Minute
	// maxHistories limits the memory of samples. Groups beyond it have no estimate.
	maxHistories = 10 * maxRows
)

// trend is the development of a lag.
type trend string

const (
	unknownTrend  trend = "unknown"         // too few samples, or no master
	caughtUp      trend = "caught-up"       // no lag
	keepingUp     trend = "keeping-up"      // only the messages since the last commit
	catchingUp    trend = "catching-up"     // the lag shrinks
	notCatchingUp trend = "not-catching-up" // the lag stays or grows
)

// catchUp is the estimate for a group in a topic.
type catchUp struct {
	Trend   trend
	Seconds float64 `json:",omitempty"` // until the lag is 0, with catchingUp
	// Consumed and Produced are messages per second.
	Consumed, Produced float64 `json:",omitempty"`
}

// sample has the sums of the offsets of a group, and of the ends of its queues.
type sample struct {
	at          time.Time
	offset, end int64
	queues      int
	isConnected bool // a consumer sends heartbeats; only a broker knows that
}

func sampleOf(l topiclag.Sum, now time.Time, isConnected bool) sample {
	s := sample{at: now, queues: len(l.Queues), isConnected: isConnected}
	for _, q := range l.Queues {
		s.offset += q.Offset
		s.end += max(q.End, q.Offset)
	}
	return s
}

// history has the samples of a group in a topic. Offsets move in steps, by commits. So rates are measured from one
// step to another: other samples would make the estimate swing with each commit.
type history struct {
	last  sample
	moved sample   // the last step, or else the first sample
	steps []sample // the oldest first; all but the last are minRateSpan apart
	// hasLeft is set from when the last consumer disconnects until another one connects, or the offset moves again.
	// The router needs 15 s to notice that.
	hasLeft bool
}

func (h *history) add(s sample) {
	h.hasLeft = !s.isConnected && (h.last.isConnected || h.hasLeft && s.offset == h.last.offset)
	switch gap := s.at.Sub(h.last.at); {
	case gap > forgetAfter, s.offset < h.last.offset, s.queues != h.last.queues: // new, reset, or other queues
		*h = history{moved: s}
	case s.offset > h.last.offset:
		if gap > stalledAfter { // the phase of the commits matters little
			h.steps = append(h.steps[:0], h.last)
		} else if s.at.Sub(h.moved.at) > rateWindow { // a pause is no part of the new rate
			h.steps = h.steps[:0]
		} else if n := len(h.steps); n > 1 && h.steps[n-1].at.Sub(h.steps[n-2].at) < minRateSpan {
			h.steps = h.steps[:n-1]
		}
		h.moved, h.steps = s, append(h.steps, s)
		for len(h.steps) > 2 && s.at.Sub(h.steps[1].at) >= rateWindow {
			h.steps = slices.Delete(h.steps, 0, 1)
		}
	}
	h.last = s
}

// estimate returns when the group catches up. age is that of its oldest message. idle reports that it does not read.
func (h *history) estimate(age time.Duration, idle bool) catchUp {
	lag := h.last.end - h.last.offset
	still := h.last.at.Sub(h.moved.at)
	switch {
	case lag == 0:
		return catchUp{Trend: caughtUp}
	case still >= stalledAfter:
		return catchUp{Trend: notCatchingUp, Produced: float64(h.last.end-h.moved.end) / still.Seconds()}
	case idle || h.hasLeft: // earlier rates no longer apply, and a trim or reset also moves an offset
		return catchUp{Trend: notCatchingUp}
	case len(h.steps) == 0 || h.moved.at.Sub(h.steps[0].at) < minRateSpan:
		return catchUp{Trend: unknownTrend}
	}
	from, to := h.steps[0], h.moved
	seconds := to.at.Sub(from.at).Seconds()
	c := catchUp{Consumed: float64(to.offset-from.offset) / seconds, Produced: float64(to.end-from.end) / seconds}
	switch {
	case age <= 2*commitInterval && float64(lag) <= min(c.Consumed, c.Produced)*2*commitInterval.Seconds():
		c.Trend = keepingUp
	case c.Consumed > c.Produced:
		c.Trend, c.Seconds = catchingUp, float64(lag)/(c.Consumed-c.Produced)
	default:
		c.Trend = notCatchingUp
	}
	return c
}

type groupTopic struct{ group, topic string }

// histories has the samples of the groups that the page has shown recently.
type histories map[groupTopic]*history

// add stores a sample of a group, and returns its history.
func (all histories) add(l topiclag.Sum, now time.Time, isConnected bool) *history {
	key := groupTopic{l.Group, l.Topic}
	h := all[key]
	if h == nil {
		h = new(history)
		if len(all) < maxHistories {
			all[key] = h
		}
	}
	h.add(sampleOf(l, now, isConnected))
	return h
}

func (all histories) expire(now time.Time) {
	maps.DeleteFunc(all, func(_ groupTopic, h *history) bool { return now.Sub(h.last.at) > forgetAfter })
}
