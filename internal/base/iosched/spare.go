package iosched

import "time"

// A slave whose master confirms records without it is spare: no append waits for its syncs. Its reads then need no
// turns, which makes a backlog up to 1.5 times as fast on a cloud volume.

const (
	// A slave stays spare for spareTime after the master has overtaken one of its syncs.
	spareTime = time.Second
	// A sync is too slow if appends have waited for it for maxAwaited, as when the other slave fails or serves a
	// backlog, too. One that they have not waited for may take maxOvertaken, so that the slave stays in sync.
	maxAwaited   = 10 * time.Millisecond
	maxOvertaken = 200 * time.Millisecond
	// After a sync that was too slow, reads take turns for neededTime. It is long, because each return to reads
	// without turns can delay the appends of one more sync.
	neededTime = 10 * time.Second
)

// spare is the time in which reads need no turns.
type spare struct{ from, until time.Time }

// ObserveSlaveSync records a sync of an elected group's slave. isOvertaken is set if the master has confirmed its
// records before it ended.
func (d *Disk) ObserveSlaveSync(took time.Duration, isOvertaken bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch now := time.Now(); {
	case took > maxOvertaken, took > maxAwaited && !isOvertaken:
		d.spare.from = now.Add(neededTime)
	case isOvertaken:
		d.spare.until = now.Add(spareTime)
	}
}

// IsSpare reports whether reads need no turns, because no append waits for this disk.
func (d *Disk) IsSpare() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	return !now.Before(d.spare.from) && now.Before(d.spare.until)
}
