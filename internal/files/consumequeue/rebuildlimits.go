package consumequeue

import (
	"context"
	"sync"
	"time"
)

// A disk that returns wrong blocks makes readers ask for rebuilds without end, in all queues at once. Each one holds a
// few MiB, and reads the log. So few run at a time, and one that has not helped is repeated ever more rarely.
const (
	// maxRebuilds limits the rebuilds of a store that run at once: short ones, and as many long ones.
	maxRebuilds = 4
	// freeRepeats is how often a section is rebuilt again without a pause.
	freeRepeats = 3
	// The pause before a further repeat doubles within these bounds.
	minRebuildPause, maxRebuildPause = time.Second, time.Minute
)

// rebuildTurns admits the rebuilds of a store. A short one never waits for long ones, because a pull waits for it.
type rebuildTurns struct {
	once        sync.Once
	short, long chan struct{}
}

// enter waits for the turn of a section. The caller calls leave after its rebuild.
func (t *rebuildTurns) enter(ctx context.Context, s *section) (leave func(), err error) {
	t.once.Do(func() { t.short, t.long = make(chan struct{}, maxRebuilds), make(chan struct{}, maxRebuilds) })
	turns := t.long
	if s.isShort() {
		turns = t.short
	}
	select {
	case turns <- struct{}{}:
		return func() { <-turns }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// lastRebuild is the section of a queue that was rebuilt last.
type lastRebuild struct {
	section
	ended   time.Time
	repeats int
}

// isRepeatedBy reports whether a section has entries of the last one, which were therefore wrong again soon.
func (l *lastRebuild) isRepeatedBy(s *section) bool {
	return l != nil && !s.isLost && l.generation == s.generation && max(l.low, s.low)+1 < min(l.high, s.high) &&
		time.Since(l.ended) < 2*maxRebuildPause
}

// pauseBefore returns the time for which the rebuild of a section has to wait.
func (l *lastRebuild) pauseBefore(s *section) time.Duration {
	if !l.isRepeatedBy(s) || l.repeats < freeRepeats {
		return 0
	}
	const maxDoublings = 6
	pause := min(minRebuildPause<<min(l.repeats-freeRepeats, maxDoublings), maxRebuildPause)
	return max(pause-time.Since(l.ended), 0)
}

// followedBy returns the last rebuild after that of a section has ended.
func (l *lastRebuild) followedBy(s *section) *lastRebuild {
	next := &lastRebuild{section: *s, ended: time.Now()}
	if l.isRepeatedBy(s) {
		next.repeats = l.repeats + 1
	}
	return next
}
