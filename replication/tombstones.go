package replication

import (
	"context"
	"fmt"
	"slices"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/tombstone"
)

// A deletion is a record, and needs nothing of replication. This file is for the tombstones without a record that a
// store can have, and for corrupt records. A node gets such a tombstone before the log passes its position.
//
// A truncation cannot take it back. The tombstone only moves to the new end of the log, where it still hides older
// messages. So a node that continues the log of another one gets all tombstones of that node before the welcome. It
// adopts those that differ before its first acknowledgement: otherwise it could be promoted with a deletion that hides
// confirmed messages.

// tombstones returns those of the whole log.
func (n *Node) tombstones() *tombstone.Set { return n.log.Queues.Tombstones() }

// sendInAdvance sends the tombstones from a physical offset on that the other node cannot take from the log. It has
// those of an earlier set, which may be nil.
func (s *server) sendInAdvance(all, known *tombstone.Set, from int64) error {
	return s.link.sendDeletions(all.Unrecorded(all.Since(known)), max(from, 1), never)
}

// sendDeletions sends the tombstones between two physical offsets, including both.
func (l *link) sendDeletions(list []warmlog.Deletion, from, to int64) error {
	list = slices.DeleteFunc(list, func(d warmlog.Deletion) bool { return d.Position < from || d.Position > to })
	if len(list) == 0 {
		return nil
	}
	return l.sendJSON(kindDeletions, list)
}

// tombstones are those of another node.
type tombstones struct {
	list []warmlog.Deletion
	from int64 // the physical offset from which on list is complete

	bytes int // of the frames with list
}

// maxTombstones limits the bytes of the frames before a welcome. It is enough for three million queues.
const maxTombstones = 256 << 20

// limitTombstones moves the tombstones that a new master has received in advance back to the end of its log. The store
// does that when it becomes the master. Slaves can connect before, and would keep the higher positions.
func (n *Node) limitTombstones() error {
	list, end := n.store.Deletions(), n.log.Ends().Written
	if n.store.Role() == getmessage.Master || len(list) == 0 || list[len(list)-1].Position <= end {
		return nil
	}
	return n.log.Truncate(n.ctx, end)
}

// sendTombstones sends all tombstones to a node that is about to continue this log, and notes that in its welcome.
func (s *server) sendTombstones(w *welcome) error {
	// A node that only looks for missing records keeps its deletions unless it gets some: it may be their master.
	continues := s.them.Purpose == toFollow || w.From < w.End
	if w.StartOver || !continues {
		return nil
	}
	list := s.n.store.Deletions()
	w.TombstonesFrom = new(s.n.log.Ends().Min) // after the list, whose tombstones expire with the log
	for part := range slices.Chunk(list, numberingRows) {
		if err := s.link.sendJSON(kindDeletions, part); err != nil {
			return err
		}
	}
	return nil
}

// receive adds the tombstones of a frame that precedes the welcome.
func (t *tombstones) receive(b []byte) error {
	if t.bytes += len(b); t.bytes > maxTombstones {
		return fmt.Errorf("%w: the tombstones have more than %d bytes", errWire, maxTombstones)
	}
	part, err := decode[[]warmlog.Deletion](kindDeletions, b)
	t.list = append(t.list, part...)
	return err
}

// corrections returns the tombstones that a log must have instead of its own, with position 0 for none. The log begins
// at the physical offset oldest, and gets the tombstones from next on together with its records. A truncation moves its
// own ones back to there.
func (t *tombstones) corrections(own []warmlog.Deletion, oldest, next int64) (list []warmlog.Deletion) {
	type pair struct{ own, theirs int64 }
	positions := map[consumequeue.Named]pair{}
	for _, one := range own {
		positions[consumequeue.Named{Topic: one.Topic, ID: one.QueueID}] = pair{own: min(one.Position, next)}
	}
	for _, one := range t.list {
		q := consumequeue.Named{Topic: one.Topic, ID: one.QueueID}
		positions[q] = pair{positions[q].own, one.Position}
	}
	for q, p := range positions {
		highest := max(p.own, p.theirs)
		isComparable := highest >= max(t.from, oldest) // lower ones have expired at one node
		if isComparable && p.own != p.theirs && p.theirs < next {
			list = append(list, warmlog.Deletion{Topic: q.Topic, QueueID: q.ID, Position: p.theirs})
		}
	}
	return list
}

// compareTombstones finds the corrections that a welcome requires. It is called again after the truncation, which takes
// back the deletions with a record.
func (c *copier) compareTombstones(w *welcome) {
	c.corrections = nil
	if w.TombstonesFrom != nil && !w.StartOver {
		c.tombstones.from = *w.TombstonesFrom
		c.corrections = c.tombstones.corrections(c.n.store.Deletions(), c.n.log.Ends().Min, w.From)
	}
}

// restoresQueues reports whether the start of a copy takes a deletion back.
func (c *copier) restoresQueues(w *welcome) bool {
	own := c.n.store.Deletions()
	return len(c.corrections) > 0 || len(own) > 0 && own[len(own)-1].Position > w.From
}

// adoptTombstones replaces tombstones, and builds their queues again. That can read the whole log.
func (n *Node) adoptTombstones(ctx context.Context, corrections []warmlog.Deletion) error {
	if len(corrections) == 0 {
		return nil
	}
	if err := n.log.ReplaceTombstones(ctx, corrections); err != nil {
		return fmt.Errorf("adopt the deletions of the other node: %w", err)
	}
	n.o.Logger.Warn("deletions of queues differed from those of the master", "queues", len(corrections))
	return nil
}

// expiredDeletions returns tombstones for the restored queues that had been deleted once before, below the beginning of
// the other log. Only the numbering there still shows that: this log has earlier messages, and the other one does not
// count them.
func (c *copier) expiredDeletions(ctx context.Context, got *awaitedNumbering) (list []warmlog.Deletion) {
	if len(c.corrections) == 0 {
		return nil
	}
	continued := map[consumequeue.Named]bool{}
	for _, start := range got.queues {
		continued[consumequeue.Named{Topic: start.Topic, ID: start.QueueID}] = true
	}
	for _, one := range c.corrections {
		offset, _ := c.n.log.QueueOffset(ctx, one.Topic, one.QueueID, got.at) // 0 without the queue
		if offset > 0 && !continued[consumequeue.Named{Topic: one.Topic, ID: one.QueueID}] {
			list = append(list, warmlog.Deletion{Topic: one.Topic, QueueID: one.QueueID, Position: got.at})
		}
	}
	return list
}
