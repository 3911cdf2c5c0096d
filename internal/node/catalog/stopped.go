package catalog

import (
	"context"
	"log/slog"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
)

// Maintain stands in for the node of a writable store: it saves the records of topics to the file before retention
// deletes them. It applies no limits of topics, and leaves the file of a broker alone. Retention must still be paused.
// The caller calls finish before it closes the store, unless that is nil because there is nothing to save.
func Maintain(ctx context.Context, store *warmlog.Store, warn *slog.Logger) (finish func() error, _ error) {
	if !parts.Of(store).Queues.HasTopicRecords() {
		return nil, nil
	}
	c := New(store.Dir(), warn)
	c.Load()
	if c.unusable != nil {
		return nil, c.unusable
	}
	if c.isOfBroker {
		return nil, nil
	}
	c.ctx, c.store, c.parts = ctx, store, parts.Of(store)
	c.reader.Follow(c.parts.States, queue, state{c}, skippedWarning)
	c.isAttached.Store(true)
	return func() error {
		defer c.reader.Close()
		return c.Close()
	}, nil
}
