package replication

import (
	"context"
	"fmt"

	"github.com/warmlog/warmlog/internal/files/layout"
)

// Each new store fits its segments to its own disk, but all logs of a group need the same size. So the first master
// decides, and an empty log takes the size of the log that it copies. If that master fails before another node has a
// record, the next one can have another size. The former master then takes it, once it has given up its records.

// hasOtherSegments reports whether two logs have segments of different sizes, and neither can take the other size.
func (n *Node) hasOtherSegments(h *hello) bool {
	if h.SegmentSize == 0 || n.log.Ends().Written == 0 || h.SegmentSize == n.store.SegmentSize() {
		return false
	}
	partAtFirstRecord := len(h.Epochs) > 0 && n.state.get().Epochs.Shared(h.Epochs, h.End) == 0
	return !partAtFirstRecord
}

// takeSegmentSize gives an empty log the segment size of the log that it is about to copy.
func (c *copier) takeSegmentSize(ctx context.Context, w *welcome) error {
	store, log := c.n.store, c.n.log
	copiesLog := c.purpose == toFollow || w.From < w.End || w.StartOver && w.From > 0 // a blank replica has no size yet
	if !copiesLog || w.SegmentSize == store.SegmentSize() {
		return nil
	}
	if log.Ends().Written == 0 && len(store.Segments()) > 0 { // a truncation or a crash has left an empty one
		if err := log.StartOver(ctx); err != nil {
			return err
		}
	}
	if err := log.SetSegmentSize(w.SegmentSize); err != nil {
		return fmt.Errorf("the other log has %w", err)
	}
	return nil
}

// takeRocketMQSegmentSize gives a log without segments the default size of RocketMQ, whose protocol does not tell the
// size of the master.
func (n *Node) takeRocketMQSegmentSize() {
	if len(n.store.Segments()) == 0 {
		_ = n.log.SetSegmentSize(layout.RocketMQSegmentSize) // fails if the options ask for another size
	}
}
