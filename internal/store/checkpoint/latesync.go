package checkpoint

import (
	"sync"
	"time"
)

// maxSyncDelay is the time after which the sync of a record of [Writer.SyncLate] begins.
const maxSyncDelay = 10 * time.Millisecond

// lateSync is the timer for records that no caller may wait for. The receipt of a short job then shares the sync of its
// acknowledgement, which doubles the rate of a single worker.
type lateSync struct {
	mu        sync.Mutex
	timer     *time.Timer // nil before the first record
	isRunning bool
	end       int64 // of the log at the last call of SyncLate
}

// SyncLate makes SyncLoop sync the present log after maxSyncDelay, unless another sync comes first. It does not block.
func (w *Writer) SyncLate() {
	l := &w.late
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.timer == nil:
		l.timer = time.AfterFunc(maxSyncDelay, w.syncOverdue)
	case !l.isRunning || w.appender.Durable() >= l.end: // else the time of an earlier record applies
		l.timer.Reset(maxSyncDelay)
	}
	l.isRunning, l.end = true, w.appender.End()
}

func (w *Writer) syncOverdue() {
	l := &w.late
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isRunning = false
	if w.appender.Durable() < l.end {
		w.RequestSync()
	}
}
