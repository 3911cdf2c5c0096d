package retention

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/warmlog/warmlog/internal/base/wake"
)

// The master copies waiting work to the end of the log, and its segment can then go. But a master without Acks shows
// those copies before a slave has them. If such a slave is promoted, the other nodes remove the copies, and have
// neither them nor the originals (TestWaitingWorkOutlastsTwoFailOvers). So each node keeps the segment as long as the
// log of a slave still needs it.

const (
	// maxSlaveWait limits the wait for a slave that copies nothing.
	maxSlaveWait = time.Hour
	// maxCopyWait is the time that one run gives connected slaves. Most need a few milliseconds, and the segment would
	// otherwise stay until the next run.
	maxCopyWait  = time.Second
	copyInterval = 2 * time.Millisecond
)

// errUncopied is the reason for keepForSlaves.
var errUncopied = errors.New("it has waiting messages, receipts or values whose copies a slave lacks")

// straggler is the slave whose log is the shortest.
type straggler struct {
	end   int64     // physical offset
	since time.Time // when it was first seen to lag there; zero: it does not lag
}

// SetSlowestKnownSlave is SetSlowestExpectedSlave with a function whose result outlasts the end of replication. A node
// that closes must not delete what it has kept until then.
func (m *Manager) SetSlowestKnownSlave(end func() int64) { m.slowestKnown.Store(&end) }

// findStraggler returns the lowest end of a slave's log, or math.MaxInt64 if that has not moved for maxSlaveWait.
// Replication forgets most absent slaves by then, but only at a master that has enough others.
func (r *run) findStraggler() int64 {
	slowest := r.slowestExpectedSlave
	if known := r.slowestKnown.Load(); known != nil {
		slowest = *known
	}
	switch s, end := &r.straggler, slowest(); {
	case end >= r.options.Log.Max():
		*s = straggler{}
	case s.since.IsZero() || s.end != end:
		*s = straggler{end, time.Now()}
		return end
	case time.Since(s.since) < maxSlaveWait:
		return end
	}
	return math.MaxInt64
}

// inspectCopies finds out whether a slave lacks the records that have freed the oldest segment of waiting work.
func (r *run) inspectCopies(ctx context.Context, f *findings) (err error) {
	j, visible := f.journal, r.options.Log.Max()
	if !j.isUsed() || j.keeps(f.oldest.end()) {
		return nil
	}
	j.isUncopied, err = r.isNeededBySlave(ctx, f.oldest.end())
	if !j.isUncopied || err != nil {
		return err
	}
	if r.copyDeadline.IsZero() {
		r.copyDeadline = time.Now().Add(maxCopyWait)
	}
	for r.isBeingCopied(visible) && time.Now().Before(r.copyDeadline) {
		if !wake.Pause(ctx, copyInterval) {
			return ctx.Err()
		}
	}
	j.isUncopied, err = r.isNeededBySlave(ctx, f.oldest.end())
	return err
}

// isNeededBySlave reports whether the journal in the shortest log of the group needs a record below a physical offset.
// A slave that has not reached that offset counts as if it had.
func (r *run) isNeededBySlave(ctx context.Context, below int64) (bool, error) {
	end := max(r.findStraggler(), below)
	if end == math.MaxInt64 && r.options.Host.IsMaster() {
		return false, nil
	}
	// A full slave may itself lack the copies: see SetMastersKeepPoint.
	var j journal
	err := r.readRecorded(ctx, &j, end)
	return j.keeps(below), err
}
