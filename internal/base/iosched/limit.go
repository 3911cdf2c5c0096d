package iosched

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/base/wake"
)

// With a rate limit, a piece has the bytes of limitTime, and at least a page.
const (
	limitTime = 5 * time.Millisecond
	pageSize  = 4 << 10
)

// rateLimit spreads bytes evenly over time.
type rateLimit struct {
	perSecond atomic.Int64

	mu   sync.Mutex
	free time.Time // when the next bytes may be transferred
}

// SetRateLimit limits all transfers to bytes per second. 0 is no limit.
func (d *Disk) SetRateLimit(bytesPerSecond int64) { d.limit.perSecond.Store(bytesPerSecond) }

// IsLimited reports whether there is a rate limit.
func (d *Disk) IsLimited() bool { return d != nil && d.limit.perSecond.Load() > 0 }

// take waits until a piece of up to n bytes is within the limit, and returns its size.
func (l *rateLimit) take(ctx context.Context, n int64) (int64, error) {
	perSecond := float64(l.perSecond.Load())
	if perSecond <= 0 {
		return n, nil
	}
	n = min(n, max(int64(perSecond*limitTime.Seconds())/pageSize, 1)*pageSize)
	l.mu.Lock()
	due := l.free
	if earliest := time.Now().Add(-limitTime); due.Before(earliest) {
		due = earliest
	}
	l.free = due.Add(time.Duration(float64(n) / perSecond * float64(time.Second)))
	l.mu.Unlock()
	wake.Pause(ctx, time.Until(due))
	return n, ctx.Err()
}
