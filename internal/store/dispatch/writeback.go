package dispatch

import (
	"context"

	"github.com/warmlog/warmlog/internal/base/iosched"
	"github.com/warmlog/warmlog/internal/files/mapfile"
)

// A checkpoint yields to the syncs of the log until that has grown by maxYieldBytes. Otherwise a busy log would leave
// it ever further behind, with the entries in memory and the recovery after a crash.
const maxYieldBytes = 64 << 20

// WriteBack writes queue or index files for the checkpoint at a physical offset, as background I/O. The caller syncs
// them next, and treats an error as that of the sync. On a full disk nothing is delayed: the checkpoint frees space.
func (d *Dispatcher) WriteBack(ctx context.Context, at int64, paths []string) error {
	if d.disk() == nil || d.options.Health.LacksSpace() {
		return nil
	}
	return d.disk().WriteBack(ctx, paths, func() bool { return d.Offset()-at >= maxYieldBytes })
}

// disk returns the scheduler of the store, or nil.
func (d *Dispatcher) disk() *iosched.Disk {
	if d.options.Files == nil {
		return nil
	}
	return mapfile.DiskOf(d.options.Files)
}
