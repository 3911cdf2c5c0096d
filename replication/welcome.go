package replication

import (
	"context"
	"fmt"
)

// introduce authenticates both ends of a connection, and says what this node wants. It returns the nonce of the other node.
func (n *Node) introduce(l *link, why purpose) (nonce []byte, err error) {
	if nonce, err = n.greet(l); err != nil {
		return nil, err
	}
	ends, size, st := n.log.Ends(), n.log.SegmentSize(), n.state.get()
	if ends.Written <= ends.Min {
		size = 0
	}
	h := hello{
		Version: spoken.Oldest, Newest: spoken.Newest, Purpose: why, Cluster: n.o.Cluster, Name: n.o.Name, ID: st.ID,
		Process: process, Address: n.advertised(), SegmentSize: size, Min: ends.Min, End: ends.Written,
		Epochs: st.Epochs,
	}
	if why == toFollow {
		h.Tail = n.tail(ends)
	}
	return nonce, l.sendJSON(kindHello, h)
}

// start prepares the log to continue where the other node says.
func (c *copier) start(ctx context.Context, w *welcome) error {
	n, log := c.n, c.n.log
	if c.placed.Load() {
		return fmt.Errorf("%w: a second welcome", ErrWire)
	}
	if c.purpose == toFollow || w.From < w.End { // an empty replica has no segment size yet
		if err := log.SetSegmentSize(w.SegmentSize); err != nil {
			return fmt.Errorf("the other log has %w", err)
		}
	}
	if err := w.Same.compare(log); err != nil {
		return err
	}
	ends := log.Ends()
	if ends.Failed != nil {
		return ends.Failed
	}
	keep := w.From
	if w.StartOver {
		keep = w.Shared
	}
	if keep < ends.Written && ends.Written > ends.Min {
		n.o.Logger.Warn("the end of this log is of an abandoned epoch, and is moved to quarantine", "from", keep, "to", ends.Written)
		c.link.peer.setState(fmt.Sprintf("removes %d bytes of an abandoned epoch, above %d", ends.Written-keep, keep))
	} else {
		keep = ends.Written // only deletions beyond the end move; the other node sends those that it has again
	}
	if err := log.Truncate(ctx, keep); err != nil {
		return err
	}
	c.end = w.End
	// First the state: a copy that is interrupted from now on is known to be incomplete. The epochs of the other log hold
	// for this one once the rest was removed.
	if c.purpose == toFollow {
		n.accepted.Store(&c.link.peer.name)
	}
	err := n.state.update(func(s *state) {
		s.Epochs = w.Epochs
		if c.purpose == toFollow && s.Master != "" {
			s.Master = c.link.peer.name
		}
		if c.purpose == toFollow {
			s.Incomplete = 0 // else another replica may have more
		}
		if w.From < w.End {
			s.Incomplete = max(s.Incomplete, w.End)
		}
	})
	if err != nil {
		return err
	}
	if w.StartOver {
		if ends.Written > ends.Min {
			n.o.Logger.Warn("the other node no longer has any part of this log, which starts over", "from", w.From, "had", ends.Written)
		}
		if err := log.StartOver(ctx); err != nil {
			return err
		}
	}
	proof, err := w.Same.mac(log, c.nonce)
	if err == nil {
		err = c.link.sendProof(proof) // before the first acknowledgement
	}
	if err != nil {
		return err
	}
	if c.purpose == toFollow {
		if err := c.caughtUp(w.From); err != nil {
			return err
		}
	}
	c.from, c.next = w.From, w.From
	c.placed.Store(true)
	c.link.peer.masterName.Store(w.Name)
	c.link.peer.setState("follows")
	if err := c.link.send(c.held().frame()); err != nil {
		return err
	}
	if c.purpose == toFollow {
		n.o.Logger.Info("connected to the master", "name", w.Name, "address", c.link.peer.address, "from", w.From, "to", w.End)
		c.link.work.Go(func() { c.docs.run(ctx) })
		if w.Flush {
			c.link.work.Go(func() { c.flush(ctx) })
		}
	}
	return nil
}

// caughtUp records that the copy is complete if the log has what the other node had when this one connected. A slave then has
// all acknowledged messages.
func (c *copier) caughtUp(to int64) error {
	if to < c.end {
		return nil
	}
	if end := c.n.state.get().Incomplete; end > 0 && to >= end {
		if err := c.n.state.update(func(s *state) { s.Incomplete = 0 }); err != nil {
			return err
		}
	}
	if c.purpose == toFollow && c.n.suspect.Load() {
		return c.n.trustLog()
	}
	return nil
}
