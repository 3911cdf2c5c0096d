package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/warmlog/warmlog/internal/node/operate"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/kv"
)

// readTables lists the tables, or reads keys of one, in the log of this node. It waits for no master, and says instead
// if the state may be old. The timeout applies because a read can wait for the repair of a corrupt record.
func (o *operation) readTables(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	if stale := parts.Of(o.node.store).Tables.Stale(ctx); stale != nil {
		o.answer.Stale = stale.Error()
	}
	if o.Op == operate.ListTables {
		o.answer.Tables, err = kv.Tables(ctx, o.node.store, kv.AllowStale)
	} else {
		o.answer.Keys, err = o.Keys.Read(ctx, o.node.store)
	}
	if errors.Is(err, context.DeadlineExceeded) {
		const format = "the read of the tables has not completed within %v (state of this node: %s): %w"
		return fmt.Errorf(format, o.Timeout, o.node.replication.Status().State, err)
	}
	return err
}
