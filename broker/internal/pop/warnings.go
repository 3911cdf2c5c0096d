package pop

import (
	"fmt"
	"time"
)

const (
	// warnInterval is the time after which a warning is logged again.
	warnInterval = time.Minute
	// maxWarnings limits the warnings of all groups within warnInterval.
	maxWarnings = 1000
)

// warning is the subject of a log line.
type warning struct {
	group, topic string
	isOfSkip     bool
}

// warnings has the subjects that were logged in the current interval.
type warnings struct {
	since  time.Time
	logged map[warning]bool
}

// mayWarn reports whether a warning is due, and counts it as logged.
func (s *Service) mayWarn(subject warning) bool {
	now := s.o.Store.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	w := &s.warned
	if now.Sub(w.since).Abs() >= warnInterval {
		*w = warnings{since: now, logged: map[warning]bool{}}
	}
	if w.logged[subject] || len(w.logged) >= maxWarnings {
		return false
	}
	w.logged[subject] = true
	return true
}

// reportLimit logs that Options.MaxUnacked holds back messages of a queue. It returns the remark for the consumer.
func (s *Service) reportLimit(t Target, held int64) string {
	const advice = "acknowledge them, or raise --max-unacked (broker.Options.MaxUnacked)"
	if s.mayWarn(warning{group: t.Group, topic: t.Topic}) {
		s.o.Logger.Warn("a group has too many popped messages without acknowledgement, and gets no later ones: "+advice,
			"group", t.Group, "topic", t.Topic, "queue", t.Queue, "limit", s.o.MaxUnacked, "waiting", held)
	}
	return fmt.Sprintf("%d messages of %s/%d wait, because group %s is at the limit of %d unacknowledged ones: %s",
		held, t.Topic, t.Queue, t.Group, s.o.MaxUnacked, advice)
}
