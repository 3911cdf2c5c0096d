package replication

import (
	"errors"
	"fmt"
)

// place returns up to where a slave's log has the history of a log with these epochs, which has records from begin to
// end, and whether the slave has to start over; or why it cannot follow.
//
//	the slave has nothing                              it starts over, with the oldest record
//	its log is a part of this one                      it continues at its end
//	… but ends below the oldest record                 it starts over
//	it has more, of an abandoned epoch                 it is truncated
//	it has more, of an epoch that is newer             refused: this master was replaced
//	it has more, of the same epoch                     refused: this master has lost messages
//	the logs have nothing in common                    refused: it may be all that is left of another log
func (es epochs) place(begin, end int64, h *hello) (shared int64, startOver bool, err error) {
	shared = es.shared(h.Epochs, h.End)
	// A log whose records have all expired continues if it can: its queues keep their numbering.
	if h.End <= h.Min && (h.End == 0 || shared != h.End || shared < begin || shared > end) {
		return 0, true, nil
	}
	switch {
	case es.replacedBy(h, shared):
		return 0, false, fmt.Errorf("its log has epoch %d, but the newest one of this master is %d: this master was replaced", h.Epochs.below(h.End).last().Number, es.last().Number)
	case shared < 0:
		return 0, false, errors.New("its log has no epoch in common with this one: " +
			"move its directory aside to copy this log")
	case shared > end:
		return 0, false, fmt.Errorf("%w: it has messages up to %d that this master has lost, which ends at %d: restart the master with the address of this replica", ErrDiverged, shared, end)
	case shared < h.Min:
		return 0, false, fmt.Errorf("its log begins at %d, but differs from this one above %d: "+
			"move its directory aside to copy this log", h.Min, shared)
	}
	return shared, shared < begin, nil
}

// replacedBy reports whether the other log has records of an epoch that is newer than all of these.
func (es epochs) replacedBy(h *hello, shared int64) bool {
	return shared < h.End && h.Epochs.below(h.End).last().Number > es.last().Number
}

// lacks reports whether a master that starts lacks records of this log, which has records from begin to end.
func (es epochs) lacks(begin, end int64, h *hello) bool {
	shared := es.shared(h.Epochs, h.End)
	return begin < end && (h.End <= h.Min || shared < 0 || shared < end && !es.below(end).replacedBy(h, shared))
}

// place returns where the log of another node continues, or why it cannot.
func (n *Node) place(h *hello) (welcome, error) {
	es, ends := n.state.get().Epochs, n.log.Ends()
	w := welcome{Name: n.o.Name, SegmentSize: n.log.SegmentSize(), Epochs: es, From: ends.Min, End: ends.Written, Flush: n.o.AckFlushed}
	if len(h.Epochs) == 0 && es.shared(nil, h.End) < 0 && max(h.Min, ends.Min) < min(h.End, ends.Written) {
		h.Epochs = es // a restored backup has no epochs: the comparison of the common part decides
	}
	switch {
	case h.Purpose == toFollow:
		n.recognize(h, es)
	case es.shared(h.Epochs, h.End) < h.End: // the other node would truncate its log
		w.Tail = n.tail(ends)
	}
	var last int64 // of the part that both logs have
	var err error
	if h.Purpose == toComplete && !es.lacks(ends.Min, ends.Written, h) {
		w.Epochs, w.From, w.Shared, w.End = h.Epochs, h.End, h.End, h.End // further records are of an abandoned epoch
		last = max(ends.Min, min(es.shared(h.Epochs, h.End), ends.Written))
	} else {
		if w.Shared, w.StartOver, err = es.place(ends.Min, ends.Written, h); err != nil || w.StartOver {
			return w, err
		}
		w.From, last = w.Shared, w.Shared
	}
	w.Same = logRange{From: max(ends.Min, h.Min, last-comparedBytes), To: last}
	w.Same.MAC, err = w.Same.mac(n.log, nil)
	if errors.Is(err, errGone) {
		return n.place(h) // retention was faster
	}
	return w, err
}
