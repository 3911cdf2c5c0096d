// Package backoff computes the pauses between the attempts of a retry loop. It reads no clock and does not wait, so a
// loop can pass a pause to wake.Pause, to a select or to a deadline.
package backoff

import "time"

// Backoff is a series of pauses, each twice as long as the one before. The zero value is at its beginning.
type Backoff struct{ last time.Duration }

// Next returns the next pause of a series that begins with first. No pause exceeds limit, which may differ from call
// to call. A caller whose attempts must not coincide with those of others varies the result.
func (b *Backoff) Next(first, limit time.Duration) time.Duration {
	b.last = min(max(2*b.last, first), limit)
	return b.last
}

// Reset begins the series again, usually after a success.
func (b *Backoff) Reset() { b.last = 0 }
