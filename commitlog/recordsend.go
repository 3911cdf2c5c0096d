package commitlog

import (
	"os"

	"github.com/warmlog/warmlog/internal/base/fsutil"
)

// minUnused is the size from which the hole at the end of a segment counts.
const minUnused = 64 << 10

// unused returns the size of the hole that [Appender.Roll] has left at the end of a complete segment, or 0.
func (l *Log) unused(s *Segment) int64 {
	if s.Size <= minUnused || s.End() > l.Max() {
		return 0
	}
	if n := s.unused.Load(); n != nil {
		return *n
	}
	f, err := os.Open(s.Path())
	if err != nil {
		return 0
	}
	defer f.Close()
	n := s.Size - fsutil.DataEnd(f, s.Size)
	if n < minUnused {
		n = 0
	}
	s.unused.Store(&n)
	return n
}

// Holds reports whether the newest segments have at least n visible bytes, without the holes of rolled segments.
func (l *Log) Holds(newest []*Segment, n int64) bool {
	has := l.Max() - newest[0].Base
	for i := 0; i < len(newest) && has >= n && l.SegmentSize() > minUnused; i++ {
		has -= l.unused(newest[i])
	}
	return has >= n
}
