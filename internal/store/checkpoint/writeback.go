package checkpoint

import (
	"context"

	"github.com/warmlog/warmlog/internal/base/iosched"
)

const (
	// A checkpoint takes turns until the log has grown by maxTurnBytes, and then hurries. At maxYieldBytes it writes
	// the rest at once. Otherwise a busy log would leave it ever further behind, with the entries in memory and the
	// recovery after a crash.
	maxTurnBytes  = 32 << 20
	maxYieldBytes = 128 << 20
)

// urgencyAfter returns the urgency of a checkpoint since whose position the log has grown by some bytes.
func urgencyAfter(grown int64) iosched.Urgency {
	switch {
	case grown >= maxYieldBytes:
		return iosched.Overdue
	case grown >= maxTurnBytes:
		return iosched.Hurried
	}
	return iosched.InTurns
}

// writeBack writes queue or index files for the checkpoint at a physical offset, as background I/O. The caller syncs
// them next, and treats an error as that of the sync. On a full disk nothing is delayed: the checkpoint frees space.
func (w *Writer) writeBack(ctx context.Context, at int64, paths []string) error {
	o := &w.options
	if o.Disk == nil || o.Health.LacksSpace() {
		return nil
	}
	return o.Disk.WriteBack(ctx, paths, func() iosched.Urgency { return urgencyAfter(o.Dispatcher.Offset() - at) })
}
