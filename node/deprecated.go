package node

import (
	"context"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/message"
)

// AppendAll is [Node.Put] without options.
//
// Deprecated: Use [Node.Put].
func (n *Node) AppendAll(ctx context.Context, ms []*message.Message) ([]warmlog.Appended, error) {
	return n.Put(ctx, warmlog.PutOptions{}, ms...)
}

// Pull is [Table.PullContext] for a function send without a context. A slave that hangs delays it until send gives up.
//
// Deprecated: Use [Table.PullContext].
func (t *Table) Pull(
	ctx context.Context, r PullRequest, send func(address string) (PullResult, error),
) (PullResult, error) {
	return t.PullContext(ctx, r, func(_ context.Context, address string) (PullResult, error) { return send(address) })
}
