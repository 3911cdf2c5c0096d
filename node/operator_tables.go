package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/warmlog/warmlog/internal/node/operate"
	"github.com/warmlog/warmlog/kv"
)

// readTables lists the tables, or reads keys of one, in the log of this node. The timeout applies because such a read
// can wait for other nodes: for a repair, for the values that a new slave lacks, or for a forwarded change.
func (o *operation) readTables(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	if o.Op == operate.ListTables {
		o.answer.Tables, err = kv.Tables(ctx, o.node.store)
	} else {
		o.answer.Keys, err = o.Keys.Read(ctx, o.node.store)
	}
	if errors.Is(err, context.DeadlineExceeded) {
		const format = "the read of the tables has not completed within %v (state of this node: %s): %w"
		return fmt.Errorf(format, o.Timeout, o.node.replication.Status().State, err)
	}
	return err
}
