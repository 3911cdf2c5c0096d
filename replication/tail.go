package replication

import "github.com/warmlog/warmlog/internal/files/commitlog"

// Epochs do not always tell whether two logs are equal. A slave that uses RocketMQ's protocol learns none, and records
// the received part as an epoch of its own. When it returns to this package's protocol, it looks like a promoted
// node. So a node whose last epoch is its own also offers a MAC of the end of its log. Each record has its physical
// offset and its store time, so a log with the same end has the same history.

// tail returns the end of a log whose last epoch is this node's own, or nil.
func (n *Node) tail(ends commitlog.Ends) *logRange {
	st := n.state.get()
	inSegment := ends.Written % n.store.SegmentSize()
	// At the end of a segment, the range may have only the zeros of a blank.
	if st.Own != st.Epochs.Last().ID || ends.Written <= ends.Min || inSegment == 0 {
		return nil
	}
	r := &logRange{From: ends.Written - min(inSegment, comparedBytes), To: ends.Written}
	var err error
	if r.MAC, err = r.mac(n.log, nil); err != nil {
		return nil // the epochs decide
	}
	return r
}

// contains reports whether this log has the tail of another one, which ends at a physical offset.
func (n *Node) contains(tail *logRange, end int64) bool {
	ends := n.log.Ends()
	if tail == nil || tail.To != end || tail.From < ends.Min || tail.To > ends.Written {
		return false
	}
	return tail.From < tail.To && tail.To-tail.From <= comparedBytes && tail.compare(n.log) == nil
}

// recognize gives the hello of a slave the epochs of this log, if its own differ although its records are the same.
// RocketMQ's protocol transfers no tombstones, so the slave then adopts those that it lacks: see tombstones.go.
func (n *Node) recognize(h *hello, es epochs) {
	if es.Shared(h.Epochs, h.End) != h.End && n.contains(h.Tail, h.End) {
		h.Epochs = es
	}
}
