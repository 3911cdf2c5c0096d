package age

import (
	"sync"
	"sync/atomic"
	"time"
)

// Millis reads the system's time of day in ms since 1970. time.Now reads two clocks, which is a tenth of a small
// append. Millis reads only the monotonic one until the next millisecond is due, so it follows a step of the time of
// day within 1 ms. Its method may be called concurrently.
type Millis struct {
	began time.Time

	mu    sync.Mutex   // held while the next two fields are renewed, in their order
	now   atomic.Int64 // the last reading
	until atomic.Int64 // ns after began, before which that reading cannot have ended
}

// NewMillis returns a clock.
func NewMillis() *Millis { return &Millis{began: time.Now()} }

// Now returns time.Now().UnixMilli().
func (m *Millis) Now() int64 {
	elapsed := int64(time.Since(m.began)) // first: a delay before the next reading must not extend that
	if elapsed < m.until.Load() {
		return m.now.Load()
	}
	if !m.mu.TryLock() {
		return time.Now().UnixMilli()
	}
	defer m.mu.Unlock()
	const length = int64(time.Millisecond)
	now := time.Now()
	m.now.Store(now.UnixMilli())
	m.until.Store(elapsed + length - int64(now.Nanosecond())%length)
	return now.UnixMilli()
}
