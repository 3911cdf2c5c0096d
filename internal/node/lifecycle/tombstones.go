package lifecycle

import (
	"context"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
)

// followTombstones makes the offsets follow when replication takes deletions back. Otherwise a former master would
// delete the offsets of those topics at all nodes. It must be called before replication starts.
func (n *Node) followTombstones() {
	p := parts.Of(n.store)
	replace := p.ReplaceTombstones
	p.ReplaceTombstones = func(ctx context.Context, list []warmlog.Deletion) error {
		<-n.started
		var abandoned []warmlog.Deletion
		for _, d := range list {
			if own := p.Queues.DeletedBelow(d.Topic, d.QueueID); own > d.Position {
				d.Position = own
				abandoned = append(abandoned, d)
			}
		}
		defer n.shareOffsets() // before the other node gets the last table
		return n.offsets.WithdrawDeletions(abandoned, func() error { return replace(ctx, list) })
	}
}
