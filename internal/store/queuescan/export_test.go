package queuescan

import "time"

// SetLimits empties the memo, and gives it other limits.
func (s *Scans) SetLimits(unchecked, max int) {
	s.memo.Store(newMemo(s.options.Queues, limits{unchecked: unchecked, max: max}))
}

// Size returns the number of messages in the memo.
func (s *Scans) Size() int { return s.memo.Load().size }

// Idle makes the last scan look old.
func (s *Scans) Idle() { s.used.Store(new(time.Now().Add(-maxIdle))) }
