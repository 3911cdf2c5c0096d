package offsets

import (
	"context"
	"log/slog"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/store/parts"
)

// Maintain stands in for the node of a writable store: it saves the records of commits to the file before retention
// deletes them. The store must not be replicated, and its retention must still be paused. The caller calls finish
// before it closes the store, unless that is nil because there is nothing to save. It saves the file once more, in case
// the disk had no space before the deletion.
func Maintain(
	ctx context.Context, store *warmlog.Store, epochs positions.History, warn *slog.Logger,
) (finish func() error, _ error) {
	log := &storeLog{stoppedMaster{stopped(epochs)}, store, parts.Of(store)}
	if !log.HasRecords() {
		return nil, nil
	}
	o := Options{Dir: store.Dir(), Moved: func(string) {}, Urgent: func() {}, ShareNow: func() {}, Logger: warn}
	t, _, err := Load(o)
	if err != nil {
		return nil, err
	}
	if t.isFromRocketMQ { // the records no longer count
		return nil, nil
	}
	t.Attach(ctx, log, log.End())
	return func() error {
		defer t.reader.Close()
		return t.saveChanges(context.WithoutCancel(ctx))
	}, nil
}

// stoppedMaster is the replication of a stopped node without replicas. A slave would void offsets that it expects to
// get from its master.
type stoppedMaster struct{ stopped }

func (stoppedMaster) IsMaster() bool { return true }
