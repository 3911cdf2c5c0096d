package replication

import (
	"errors"

	"github.com/warmlog/warmlog/internal/files/archived"
	"github.com/warmlog/warmlog/replication/internal/core"
)

// place returns where the log of another node continues, or why it cannot.
func (n *Node) place(h *hello) (welcome, error) {
	st, ends := n.state.get(), n.log.Ends()
	es := st.Epochs
	w := welcome{
		Name: n.o.Name, SegmentSize: n.store.SegmentSize(), Epochs: es, From: ends.Min, End: ends.Written,
		Flush: n.o.AckFlushed, DeadAfter: n.o.maxSilence(), Term: st.Term, Policy: st.Policy, Bound: true,
		KeepPoint: n.keepPointFor(h), Archive: n.log.Archive.Offer(), KnowsArchives: true, Removals: st.Removals,
	}
	w.Origin, w.WritesArchive = n.log.Archive.Origin(), n.log.Archive.IsEstablished()
	ours := core.History{Epochs: es, Min: ends.Min, End: ends.Written}
	h.Epochs = ours.EpochsOf(h.history())
	if h.Purpose != toFollow && es.Shared(h.Epochs, h.End) < h.End { // the other node would truncate its log
		w.Tail = n.tail(ends)
	}
	var last int64 // of the part that both logs have
	var err error
	if h.Wants == wantsDocuments {
		w.Epochs, w.From, w.Shared, w.End = h.Epochs, h.End, h.End, h.End // further records are of an abandoned epoch
		w.Archive = archived.Head{}
		last = max(ends.Min, min(es.Shared(h.Epochs, h.End), ends.Written))
	} else {
		place := ours.Place
		if h.Wants == wantsLog {
			place = ours.Supply
		}
		if w.Shared, w.StartOver, err = place(h.history()); err != nil {
			return w, err
		}
		if w.StartOver {
			n.placeAnew(h, &w)
			w.Archive = n.log.Archive.Offer() // it must reach the place where the copy begins
			return w, nil
		}
		w.From, last = w.Shared, w.Shared
	}
	w.Same = logRange{From: max(ends.Min, h.Min, last-n.comparedFor(h, last)), To: last}
	w.Same.MAC, err = w.Same.mac(n.log, nil)
	if errors.Is(err, errGone) {
		return n.place(h) // retention was faster
	}
	return w, err
}
