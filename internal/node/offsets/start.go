package offsets

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/progress"
	"github.com/warmlog/warmlog/replication"
)

// FirstAccepted returns the offset of the first message of a queue that this master can have accepted.
func (t *Table) FirstAccepted(topic string, queue int32) (offset int64, ok bool) {
	return t.queueOffset(topic, queue, t.log.AcceptedFrom())
}

// Limit moves offsets beyond the end of their queue back to that end, once a starting master accepts messages. A power
// cut can cost the end of the log, and new messages then get the offsets of the lost ones. Running consumers may have
// read ahead, so all of them return to their offsets. Consumers can commit afterwards.
func (t *Table) Limit() {
	if t.limited.Load() {
		return
	}
	defer t.limited.Store(true)
	lags := lagsOf(t.Current(), t.FirstAccepted)
	if !slices.ContainsFunc(lags, func(lag progress.Lag) bool { return lag.Offset > lag.End }) {
		return
	}
	t.options.Logger.Warn(
		"the end of the log is lost; consumers return to their progress, or to the ends of their queues")
	for _, lag := range lags {
		t.Current().Reset(lag.Topic, lag.Group, lag.QueueID, min(lag.Offset, lag.End))
	}
	_ = t.Save() // it logs a failure, and the next save retries
}

// Prepare completes the offsets of a master that accepts messages. collect merges those of slaves that do not send
// their table. Only the first call has an effect.
func (t *Table) Prepare(collect func()) {
	t.prepareOnce.Do(func() {
		t.Limit()
		collect()
		close(t.prepared)
	})
}

// Prepared returns a channel that is closed when [Table.Prepare] has finished.
func (t *Table) Prepared() <-chan struct{} { return t.prepared }

// maxStartWait limits how long a consumer waits for the offsets of a starting master.
const maxStartWait = 3 * time.Second

func (t *Table) isPrepared() bool {
	select {
	case <-t.prepared:
		return true
	default:
		return false
	}
}

// Await waits until a starting master has the offsets of its slaves and of its log. If that takes too long, it returns
// replication.ErrStarting. A slave applies the commits in its log, so that no group is behind a trim that follows them.
func (t *Table) Await(ctx context.Context) error {
	if err := t.checkOpen(); err != nil {
		return err
	}
	if !t.log.IsMaster() {
		_, _ = t.catchUp(t.ctx) // after an error the slave has older offsets, and saves report it
		return nil
	}
	if !t.isPrepared() {
		select {
		case <-t.prepared:
		case <-ctx.Done():
			return ctx.Err()
		case <-t.ctx.Done():
			return warmlog.ErrClosed
		case <-time.After(maxStartWait):
			return replication.ErrStarting
		}
	}
	if err := t.follow(t.ctx); err != nil && t.ctx.Err() == nil {
		return fmt.Errorf("read the commits in the log: %w", err)
	} else if err != nil {
		return warmlog.ErrClosed
	}
	return nil
}
