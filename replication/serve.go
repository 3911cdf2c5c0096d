package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/base/fault"
	"github.com/warmlog/warmlog/replication/internal/core"
)

// server serves the log over one connection, by this package's protocol.
type server struct {
	n     *Node
	link  *link
	peer  *peer
	them  hello
	docs  *exchange
	nonce []byte // of this node; see logRange.mac
	// proof is what the other node has to send before its acknowledgements count; proven: it did. Only receive uses
	// proven.
	proof  atomic.Pointer[[]byte]
	proven bool
	same   atomic.Pointer[logRange] // of the welcome, until its bytes are compared
	donor  *donor
	flight flight          // of the stream
	term   context.Context // ends with the role of the master; set only for a slave

	asked    int64 // the last question that a heartbeat has had; only heartbeat uses it
	numbered bool  // the other node has asked for the numbering; only receive uses it
}

// serveWarmlog serves a node that has greeted. The connection has a deadline until the node has identified itself.
func (n *Node) serveWarmlog(l *link) error {
	nonce, err := n.authenticate(l)
	if err != nil {
		return err
	}
	b, err := l.expect(kindHello)
	if err != nil {
		return err
	}
	offered, err := decode[versions](kindHello, b) // first, because other fields can differ between versions
	if err != nil {
		return err
	}
	if err := checkVersions(offered); err != nil {
		return n.refuse(l, err)
	}
	them, err := decode[hello](kindHello, b)
	if err != nil {
		return err
	}
	n.faults.Observe(fault.Refusing, caller(l.conn, ""), nil)
	if err := n.checkGroup(&them); err != nil {
		l.caller = them.Name
		return n.refuse(l, err)
	}
	if them.Purpose == toSupply {
		return n.serveSupplier(l, &them)
	}
	if them.Purpose == toCall || them.Purpose == toOperate {
		return n.serveCaller(l, &them)
	}
	l.caller = them.Name
	if err := n.check(&them); err != nil {
		return n.refuse(l, err)
	}
	if them.Purpose != toFollow { // a slave has further checks before it
		n.faults.Observe(fault.Refusing, caller(l.conn, them.Name), nil)
	}
	if err := l.trust(); err != nil {
		return err
	}
	if them.Wants != wantsReport && !n.connections.move(l.conn, ofWarmlog) { // a report takes only a moment
		return n.refuse(l, fmt.Errorf("this node already has %d slaves", n.o.MaxLinks))
	}
	p := newPeer(them.Name, l.conn.RemoteAddr().String(), Warmlog)
	p.id, p.process, p.close, p.isFull, p.expects = them.ID, them.Process, l.conn.Close, them.Full, them.Acks
	p.isPaused, p.hurry, p.hasSamePeers = them.Paused, l.hurry, slices.Equal(them.Peers, n.peers())
	if host, port, err := net.SplitHostPort(them.Address); err == nil {
		p.serves = net.JoinHostPort(cmp.Or(host, p.host()), port)
	}
	l.peer = p
	s := &server{n: n, link: l, peer: p, them: them, nonce: nonce, docs: newExchange(n, l)}
	s.donor = newDonor(n, l)
	l.beatWithin(them.DeadAfter)
	err = s.serve()
	if r := (*refusal)(nil); errors.As(err, &r) && !l.refused.Load() {
		return n.refuse(l, r)
	}
	return err
}

// serve tells the core about the other node, which may fence this one, and then gives that node what it wants.
func (s *server) serve() error {
	n := s.n
	report, err := s.report()
	if err != nil {
		return err
	}
	// Requests must not pile up while the disk hangs.
	ctx, cancel := context.WithTimeout(n.ctx, max(n.o.DeadAfter, time.Minute))
	defer cancel()
	failed := n.driver.step(ctx, core.Heard{Report: report})
	switch {
	case failed != nil && ctx.Err() != nil: // other nodes see the failure in the report
		return failed
	case s.them.Wants == wantsReport:
		ours := n.driver.view().report
		ours.Removing = n.dueRemoval(ctx, s.them.Name)
		w := welcome{Name: n.o.Name, End: ours.Log.End, Version: wireVersion, KnowsArchives: true, Report: &ours}
		return s.link.sendJSON(kindWelcome, w)
	case s.them.Purpose == toFollow:
		if err := n.admitRun(report.Run); err != nil {
			return err
		}
		return n.during(true, s.serveSlave)
	}
	return n.during(false, s.serveMissing)
}

// maxName limits the names and addresses that other nodes make this one remember, in bytes.
const maxName = 512

// check returns an error if a node cannot belong to the group of this one.
func (n *Node) check(h *hello) error {
	switch {
	case h.Cluster != n.o.Cluster:
		return fmt.Errorf("it belongs to the cluster %q, this node to %q", h.Cluster, n.o.Cluster)
	case h.Process == process && h.Name == n.o.Name:
		return &refusal{Reason: "it is this node itself", Self: true}
	case h.Name == n.o.Name || h.Name == "":
		return fmt.Errorf("its name is %q, like that of this node", h.Name)
	case len(h.Name) > maxName || len(h.Address) > maxName:
		return fmt.Errorf("its name or address has more than %d bytes", maxName)
	case n.o.Lease != nil && h.ID == n.state.get().ID:
		return &refusal{Reason: "its store is a copy of this one, with the same identity", Copied: true}
	case n.hasOtherSegments(h):
		return fmt.Errorf("its segments have %d bytes, this node's %d", h.SegmentSize, n.store.SegmentSize())
	case h.Min < 0 || h.End < h.Min:
		return fmt.Errorf("its log begins at %d and ends at %d", h.Min, h.End)
	}
	if err := checkRelease(h.majority()); err != nil {
		return err // before its report, with which a promotion would depose this master
	}
	switch {
	case h.Purpose != toFollow && h.Purpose != toComplete:
		return fmt.Errorf("unknown purpose %q", h.Purpose)
	case (h.Wants == wantsNothing) != (h.Purpose == toFollow):
		return fmt.Errorf("it wants %.20q with the purpose %q", h.Wants, h.Purpose)
	}
	return nil
}

// refuse sends the reason of a refusal, and returns it.
func (n *Node) refuse(l *link, reason error) error {
	n.counters.refused.Add(1)
	l.refused.Store(true)
	r, ok := reason.(*refusal)
	if !ok {
		r = &refusal{Reason: reason.Error()}
	}
	_ = l.sendJSON(kindRefuse, r) // the connection may be closed
	return fmt.Errorf("%v: %w", errRefused, r)
}

// serveSlave serves a slave until the connection or ctx ends.
func (s *server) serveSlave(ctx context.Context) (err error) {
	s.term = ctx
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s.docs.isWithSlave = true
	s.n.documents.enlist(ctx, s.docs)
	m := &s.n.master
	if err := m.join(s.peer); err != nil {
		return s.n.refuse(s.link, err)
	}
	defer m.releaseTicket(s.peer)
	defer func() { m.part(s.peer, err) }()
	return s.link.duplex(ctx, s.receive, func(ctx context.Context) error {
		s.link.work.Go(func() { s.link.sendHeartbeats(ctx, s.heartbeat) })
		if !m.serves.Load() {
			s.peer.setState("waits until the master accepts messages")
		}
		if err := s.n.wait(ctx, m.serves.Load); err != nil {
			return err
		}
		if err := s.admit(ctx); err != nil {
			return err
		}
		w, err := s.place(ctx)
		if err != nil {
			return err
		}
		s.link.work.Go(func() { s.docs.run(ctx) })
		if err := s.n.driver.step(ctx, nil); err != nil { // saves the address of the slave before it confirms a record
			return err
		}
		s.n.faults.Observe(fault.Refusing, caller(s.link.conn, s.them.Name), nil)
		s.n.o.Logger.Info("a slave has connected", "slave", s.them.Name, "address", s.peer.address, "from", w.From)
		s.noteBegin(&w)
		s.link.work.Go(func() { s.announceAwaited(ctx, w.Awaited) })
		s.awaitDocuments(ctx, &w)
		return s.stream(ctx, w.From)
	})
}

// admit lets the core decide whether the other node may follow.
func (s *server) admit(ctx context.Context) error {
	s.n.recognize(&s.them, s.n.state.get().Epochs)
	report, err := s.report()
	if err == nil {
		err = s.n.driver.step(ctx, core.Joining{Report: report})
	}
	if err != nil && ctx.Err() == nil {
		s.peer.setState(err.Error())
		return s.n.refuse(s.link, err)
	}
	if promise := s.n.master.quorum.Load().Promise; promise > 0 {
		promise = min(promise, cmp.Or(max(s.them.DeadAfter, 0), promise))
		s.peer.promise.Store(int64(promise))
		s.link.beatWithin(promise)
	}
	return err
}

// serveMissing sends a node the documents, and the part of the log that it lacks. A heartbeat of the log ends the copy,
// and the node ends the connection.
func (s *server) serveMissing(ctx context.Context) error {
	return s.link.duplex(ctx, s.receive, func(ctx context.Context) error {
		s.link.work.Go(func() { s.link.sendHeartbeats(ctx, s.heartbeat) })
		w, err := s.place(ctx)
		if err != nil {
			return err
		}
		ends := s.n.log.Ends()
		err = s.docs.send()
		if err == nil && w.Epochs.Last().Is(s.n.state.get().Epochs.Last()) { // else the deletions may be abandoned
			err = s.sendInAdvance(s.n.tombstones(), nil, w.From)
		}
		if err != nil {
			return err
		}
		f := s.newFeed(w.From)
		for f.next < w.End {
			if err := f.block(ctx, w.End, ends); err != nil {
				return err
			}
		}
		err = s.link.send(s.n.heartbeat(f.next, ends))
		<-ctx.Done()
		return err
	})
}

// place tells the other node where its log continues, and waits until it is there.
func (s *server) place(ctx context.Context) (welcome, error) {
	w, err := s.n.place(&s.them)
	if err != nil {
		s.peer.setState(err.Error())
		return w, s.n.refuse(s.link, err)
	}
	proof, err := w.Same.mac(s.n.log, s.nonce)
	if err != nil {
		return w, err
	}
	if err := s.sendTombstones(&w); err != nil {
		return w, err
	}
	w.Version, w.Promise = wireVersion, time.Duration(s.peer.promise.Load())
	w.Ticket, w.Floors = s.issueTicket(), s.n.floorsFor(ctx, &s.them, &w)
	if s.them.Purpose != toFollow {
		w.Report = &s.n.driver.view().report
	} else if awaited := s.n.slowestAbsentSlave(s.peer); awaited != math.MaxInt64 {
		w.Awaited = &awaited
	}
	s.peer.sent.Store(w.From)
	first := w.From
	if !w.StartOver && s.them.Min < s.them.End {
		first = min(first, s.them.Min)
	}
	s.peer.first.Store(first)
	s.proof.Store(&proof)
	s.same.Store(new(w.Same))
	if err := s.link.sendJSON(kindWelcome, w); err != nil {
		return w, err
	}
	s.peer.setState("compares its log")
	return w, s.n.changed.Wait(ctx, func() bool { return s.peer.written.Load() >= 0 })
}
