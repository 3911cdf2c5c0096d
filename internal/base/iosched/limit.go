package iosched

import (
	"context"
	"time"

	"golang.org/x/time/rate"

	"github.com/warmlog/warmlog/internal/base/wake"
)

// With a rate limit, a piece has the bytes of limitTime, and at least a page.
const (
	limitTime = 5 * time.Millisecond
	pageSize  = 4 << 10
)

// SetRateLimit limits all transfers to bytes per second. 0 is no limit.
func (d *Disk) SetRateLimit(bytesPerSecond int64) {
	if bytesPerSecond <= 0 {
		d.limit.Store(nil)
		return
	}
	pages := max(int(float64(bytesPerSecond)*limitTime.Seconds())/pageSize, 1)
	d.limit.Store(rate.NewLimiter(rate.Limit(bytesPerSecond), pages*pageSize))
}

// IsLimited reports whether there is a rate limit.
func (d *Disk) IsLimited() bool { return d != nil && d.limit.Load() != nil }

// awaitLimit waits until a piece of up to n bytes is within the rate limit, and returns its size.
func (d *Disk) awaitLimit(ctx context.Context, n int64) (int64, error) {
	limit := d.limit.Load()
	if limit == nil {
		return n, nil
	}
	n = min(n, int64(limit.Burst()))
	// WaitN would fail before the deadline of ctx, with an error that callers take for one of the disk.
	wake.Pause(ctx, limit.ReserveN(time.Now(), int(n)).Delay())
	return n, ctx.Err()
}
