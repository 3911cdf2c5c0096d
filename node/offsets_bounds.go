package node

import (
	"context"

	"github.com/warmlog/warmlog/internal/node/offsets"
	"github.com/warmlog/warmlog/internal/store/parts"
)

// endBelow reports whether an offset is beyond the end of its queue, and returns that end. Only a master can tell: a
// slave may lack messages that the group has read elsewhere. For the same reason, the end includes messages that the
// master does not show yet.
func (n *Node) endBelow(p offsets.Position, offset int64) (end int64, beyond bool) {
	q, exists := parts.Of(n.store).Queues.Find(p.Topic, p.Queue)
	if exists {
		if known, _ := q.KnownEnd(); offset <= known { // the offset of each pull; this takes no lock
			return 0, false
		}
	}
	if offset == 0 || !n.router.Leads() {
		return 0, false
	}
	if exists {
		visible, err := q.End(context.Background())
		if err != nil {
			return 0, false // pulls report that the queue cannot be read
		}
		end = max(visible, q.NextOffset())
	}
	return end, offset > end
}

// wasDeleted reports whether a queue has begun again at offset 0 after a deletion.
func (n *Node) wasDeleted(p offsets.Position) bool {
	return parts.Of(n.store).Queues.DeletedBelow(p.Topic, p.Queue) > 0
}

// isOutdated reports whether a consumer can have got an offset beyond the end of its queue from a pull. That is so from
// a reset, a fail-over or a deletion until the next pull.
func (n *Node) isOutdated(p offsets.Position, end int64) bool {
	stored, found := n.offsets.Offset(p)
	return n.offsets.MustResume(p) || (!found || stored > end) && n.wasDeleted(p)
}
