package replication

import (
	"cmp"
	"context"
	"fmt"

	"github.com/warmlog/warmlog/replication/internal/core"
)

// introduce authenticates both ends of a connection, and says what this node wants. It returns the nonce of the other
// node.
func (n *Node) introduce(l *link, why purpose, what want) (nonce []byte, err error) {
	if nonce, err = n.greet(l); err != nil {
		return nil, err
	}
	l.peer.setState("connected")
	l.peer.silent.Store(false)
	report := n.driver.view().report
	ends, size, st := n.log.Ends(), n.store.SegmentSize(), n.state.get()
	report.Log.Epochs = nil
	if ends.Written <= ends.Min {
		size = 0
	}
	h := hello{
		versions: spoken, KnowsArchives: true, Purpose: why, Cluster: n.o.Cluster, Name: n.o.Name, ID: st.ID,
		Process: process, Address: n.advertised(), SegmentSize: size, Min: ends.Min, End: ends.Written,
		Epochs: st.Epochs, Wants: what, DeadAfter: n.o.DeadAfter, Report: &report, Full: n.isFull(),
		Acks: max(n.o.ExpectedAcks, 0), Peers: n.peers(), Origin: n.leaseOrigin(),
	}
	// While retention is paused, a slave keeps all segments, so it copies all. A node that is about to lead still takes
	// the short copy, because the whole group waits for it.
	followsWithLimits := why == toFollow && !n.log.IsPausedByUser()
	if followsWithLimits || what == wantsLog {
		h.Demand = n.demand()
	}
	if why == toFollow {
		h.Tail, h.Paused, l.isFull = n.tail(ends), l.supplies.isPaused(), h.Full
	}
	return nonce, l.sendJSON(kindHello, h)
}

// start prepares the log to continue where the other node says.
func (c *copier) start(ctx context.Context, w *welcome) error {
	n, log := c.n, c.n.log
	ends := log.Ends()
	mayLoseAll := ends.Written > ends.Min && (w.From == 0 || w.StartOver)
	if !mayLoseAll {
		if err := c.takeSegmentSize(ctx, w); err != nil {
			return err
		}
	}
	if err := cmp.Or(w.Same.compare(log), ends.Failed); err != nil {
		return err
	}
	c.link.supplies.beforeWelcome(w)
	if err := c.accept(ctx, w); err != nil {
		return err
	}
	if err := c.takeSegmentSize(ctx, w); err != nil { // the abandoned records are gone now
		return err
	}
	if c.purpose == toFollow {
		n.documents.enlist(ctx, c.docs)
	}
	n.log.Retention.SetMastersKeepPoint(w.KeepPoint)
	n.log.Retention.NoteMaster()
	if w.StartOver && ends.Written > ends.Min {
		n.o.Logger.Warn("the other node no longer has any part of this log, which starts over",
			"from", w.From, "had", ends.Written)
	}
	if err := c.prepareLog(ctx, w); err != nil {
		return err
	}
	proof, err := w.Same.mac(log, c.nonce)
	if err == nil {
		err = c.link.sendProof(proof) // before the first acknowledgement
	}
	if err != nil {
		return err
	}
	c.from, c.next, c.floors = w.From, w.From, w.Floors
	if w.Awaited != nil {
		c.link.peer.awaited.Store(*w.Awaited)
	}
	c.placed.Store(true)
	c.link.peer.placed.Store(true)
	c.link.peer.masterName.Store(w.Name)
	c.link.peer.insteadOf.Store(nil)
	c.link.peer.setState("follows")
	if err := c.link.send(c.held().frame()); err != nil {
		return err
	}
	if c.purpose == toFollow {
		n.o.Logger.Info("connected to the master",
			"name", w.Name, "address", c.link.peer.address, "from", w.From, "to", w.End)
		c.link.peer.joined.Store(&joining{at: clock(), from: w.From, docs: c.docs, wasFull: c.link.isFull})
		c.link.work.Go(func() { c.docs.run(ctx) })
		c.link.supplies.start(c.link.peer.name, w.Ticket)
		if w.Flush || c.syncsLater {
			c.link.work.Go(func() { c.flush(ctx) })
		}
	}
	return nil
}

// accept lets the core check a welcome, remove the records of an abandoned epoch, and save the epochs of the other log.
func (c *copier) accept(ctx context.Context, w *welcome) error {
	o := &c.n.o
	if err := cmp.Or(checkTerms(w.Epochs, w.Term), checkRemovals(&w.Removals)); err != nil {
		return err
	}
	c.link.beatWithin(w.DeadAfter)
	if o.Lease != nil {
		c.promise = min(o.DeadAfter, cmp.Or(max(w.Promise, 0), o.DeadAfter))
		c.link.beatWithin(c.promise) // without records, only heartbeats renew it
	}
	e := core.Welcomed{
		Name: w.Name, Address: c.link.peer.name, Copy: c.purpose != toFollow, Epochs: w.Epochs,
		Keep: w.From, From: w.From, End: w.End, Term: w.Term, Policy: w.Policy, Flush: w.Flush,
		StartOver: w.StartOver, Removals: w.Removals,
	}
	if r := c.result.Report; r != nil && e.Copy && len(e.Epochs) == 0 {
		e.Epochs = c.n.epochsSharedWith(&r.Log)
	}
	if w.StartOver {
		var err error
		if e.Keep, err = c.n.expiredUpTo(w); err != nil {
			return err
		}
	}
	if ends := c.n.log.Ends(); e.Keep < ends.Written && ends.Written > ends.Min {
		removed := ends.Written - max(e.Keep, ends.Min)
		c.link.peer.setState(fmt.Sprintf("removes %d bytes of an abandoned epoch, above %d", removed, e.Keep))
	}
	if w.From < w.End {
		c.end = w.End
	}
	return c.n.driver.step(ctx, e)
}

// caughtUp lets the core record that the log has what the other node had when this one connected, before a slave
// acknowledges that.
func (c *copier) caughtUp(ctx context.Context, to int64) error {
	if c.end == 0 || to < c.end {
		return nil
	}
	c.end = 0
	return c.n.driver.step(ctx, nil)
}
