package replication

import (
	"cmp"
	"context"
	"crypto/hmac"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"

	"github.com/warmlog/warmlog/commitlog"
	"github.com/warmlog/warmlog/consumequeue"
)

// server serves the log over one connection, by this package's protocol.
type server struct {
	n     *Node
	link  *link
	peer  *peer
	them  hello
	docs  *exchange
	nonce []byte // of this node; see logRange.mac
	// proof is what the other node has to send before its acknowledgements count; proven: it did. Only receive uses proven.
	proof  atomic.Pointer[[]byte]
	proven bool

	version int // of the protocol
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
	version, err := negotiate(spoken, offered)
	if err != nil {
		return n.refuseVersions(l, err)
	}
	them, err := decode[hello](kindHello, b)
	if err != nil {
		return err
	}
	if err := n.check(&them); err != nil {
		return n.refuse(l, err)
	}
	if err := l.trust(); err != nil {
		return err
	}
	if !n.connections.move(l.conn, ofWarmlog) {
		return n.refuse(l, fmt.Errorf("this node already has %d slaves", n.o.MaxLinks))
	}
	p := newPeer(them.Name, l.conn.RemoteAddr().String(), Warmlog)
	p.id, p.process, p.close = them.ID, them.Process, l.conn.Close
	if host, port, err := net.SplitHostPort(them.Address); err == nil {
		p.serves = net.JoinHostPort(cmp.Or(host, p.host()), port)
	}
	l.peer = p
	s := &server{n: n, link: l, peer: p, them: them, nonce: nonce, docs: newExchange(n, l), version: version}
	switch them.Purpose {
	case toFollow:
		err = n.during(true, s.serveSlave)
	case toComplete:
		err = n.during(false, s.serveMissing)
	case toReplace:
		if err = n.giveWay(&them, p.serves); err == nil {
			return l.sendJSON(kindWelcome, welcome{Name: n.o.Name, End: n.log.Ends().Written, Version: version})
		}
	}
	if r := (*refusal)(nil); errors.As(err, &r) {
		return n.refuse(l, r)
	}
	return err
}

// maxName limits the names and addresses that other nodes make this one remember, in bytes.
const maxName = 512

// check returns an error if a node cannot belong to the group of this one.
func (n *Node) check(h *hello) error {
	switch {
	case h.Cluster != n.o.Cluster:
		return fmt.Errorf("it belongs to the cluster %q, this node to %q", h.Cluster, n.o.Cluster)
	case h.Process == process && h.Name == n.o.Name:
		return errors.New("it is this node itself")
	case h.Name == n.o.Name || h.Name == "":
		return fmt.Errorf("its name is %q, like that of this node", h.Name)
	case len(h.Name) > maxName || len(h.Address) > maxName:
		return fmt.Errorf("its name or address has more than %d bytes", maxName)
	case n.o.Lease != nil && h.ID == n.state.get().ID:
		return &refusal{Reason: "its store is a copy of this one, with the same identity", Copied: true}
	case h.SegmentSize != 0 && n.log.Ends().Written > 0 && h.SegmentSize != n.log.SegmentSize():
		return fmt.Errorf("its segments have %d bytes, this node's %d", h.SegmentSize, n.log.SegmentSize())
	case h.Min < 0 || h.End < h.Min:
		return fmt.Errorf("its log begins at %d and ends at %d", h.Min, h.End)
	case h.Purpose != toFollow && h.Purpose != toComplete && h.Purpose != toReplace:
		return fmt.Errorf("unknown purpose %q", h.Purpose)
	}
	return nil
}

// refuse sends the reason of a refusal, and returns it.
func (n *Node) refuse(l *link, reason error) error {
	n.counters.refused.Add(1)
	r, ok := reason.(*refusal)
	if !ok {
		r = &refusal{Reason: reason.Error()}
	}
	_ = l.sendJSON(kindRefuse, r) // the connection may be closed
	return fmt.Errorf("%w: %s", ErrRefused, r.Reason)
}

// serveSlave serves a slave until the connection or ctx ends.
func (s *server) serveSlave(ctx context.Context) (err error) {
	m := &s.n.master
	if err := m.join(s.peer); err != nil {
		return s.n.refuse(s.link, err)
	}
	defer func() { m.part(s.peer, err) }()
	return s.link.duplex(ctx, s.receive, func(ctx context.Context) error {
		s.link.work.Go(func() { s.link.sendHeartbeats(ctx, s.heartbeat) })
		if !m.serves.Load() {
			s.peer.setState("waits until the master accepts messages")
		}
		if err := s.n.wait(ctx, m.serves.Load); err != nil {
			return err
		}
		w, err := s.place(ctx)
		if err != nil {
			return err
		}
		m.shareSlaves()
		s.link.work.Go(func() { s.docs.run(ctx) })
		s.n.o.Logger.Info("a slave has connected", "slave", s.them.Name, "address", s.peer.address, "from", w.From)
		return s.stream(ctx, w.From)
	})
}

// serveMissing sends a node the documents, and the part of the log that it lacks. A heartbeat of the log ends the copy, and
// the node ends the connection.
func (s *server) serveMissing(ctx context.Context) error {
	return s.link.duplex(ctx, s.receive, func(ctx context.Context) error {
		s.link.work.Go(func() { s.link.sendHeartbeats(ctx, s.heartbeat) })
		w, err := s.place(ctx)
		if err != nil {
			return err
		}
		ends := s.n.log.Ends()
		err = s.docs.send()
		if err == nil && w.Epochs.last() == s.n.state.get().Epochs.last() { // else the deletions may be abandoned
			err = s.link.sendDeletions(s.n.log.Deletions(), w.From)
		}
		if err != nil {
			return err
		}
		f := newFeed(s.n, s.link, headSize+logHeadSize, w.From)
		for f.next < w.End {
			if err := f.block(ctx, w.End, ends); err != nil {
				return err
			}
		}
		err = s.link.send(heartbeat(f.next, ends))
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
	w.Version = s.version
	s.peer.sent.Store(w.From)
	s.proof.Store(&proof)
	if err := s.link.sendJSON(kindWelcome, w); err != nil {
		return w, err
	}
	s.peer.setState("compares its log")
	return w, s.n.changed.Wait(ctx, func() bool { return s.peer.written.Load() >= 0 })
}

// heartbeat returns a frame for an idle connection.
func (s *server) heartbeat() []byte {
	if s.peer.written.Load() < 0 || s.them.Purpose != toFollow {
		return seal(make([]byte, headSize), kindWait)
	}
	ends := s.n.log.Ends()
	return heartbeat(ends.Written, ends)
}

// stream sends new records, deletions and the high watermark.
func (s *server) stream(ctx context.Context, from int64) error {
	f := newFeed(s.n, s.link, headSize+logHeadSize, from)
	log := s.n.log
	var sent commitlog.Ends
	deletions := ^uint64(0) // sent so far; at first all are sent
	for {
		// A deletion is recorded before anything is appended after it. So it is sent before those records.
		ends := log.Ends()
		if ends.Deletions != deletions {
			deletions = ends.Deletions
			if err := s.link.sendDeletions(log.Deletions(), from); err != nil {
				return err
			}
		}
		switch {
		case f.next < ends.Written:
			if ends.Written-f.next > blockSize {
				s.peer.setState("catches up")
			}
			if err := f.block(ctx, ends.Written, ends); err != nil {
				return err
			}
			sent = ends
			continue
		case f.next > ends.Written:
			return fmt.Errorf("the log ends at %d, the slave is at %d", ends.Written, f.next)
		case ends.Visible != sent.Visible:
			sent = ends
			if err := s.link.send(heartbeat(f.next, ends)); err != nil {
				return err
			}
		}
		s.peer.setState("follows")
		err := log.Await(ctx, func() bool {
			now := log.Ends()
			return now.Written != f.next || now.Visible != sent.Visible || now.Deletions != deletions
		})
		if err != nil {
			return err
		}
	}
}

// sendDeletions sends the deletions of queues after a physical offset. The other node knows the earlier ones, or has none
// of their records.
func (l *link) sendDeletions(list []consumequeue.Deletion, from int64) error {
	later := slices.DeleteFunc(slices.Clone(list), func(d consumequeue.Deletion) bool { return d.Position < from })
	if len(later) == 0 {
		return nil
	}
	return l.sendJSON(kindDeletions, later)
}

// receive processes the frames of the other node until the connection ends.
func (s *server) receive() error {
	for {
		k, b, err := s.link.in.next()
		if err != nil {
			return err
		}
		switch k {
		case kindProof:
			want := s.proof.Load()
			if want == nil || !hmac.Equal(b, *want) {
				return fmt.Errorf("%w: the node cannot prove that it has the log before the offset where it continues", ErrDiverged)
			}
			s.proven = true
		case kindAck:
			a, err := decodeAck(b)
			if sent := s.peer.sent.Load(); err == nil && (!s.proven || a.written > sent) {
				err = fmt.Errorf("%w: the node acknowledges the log up to %d, and was sent it up to %d", ErrWire, a.written, sent)
			}
			if err != nil {
				return err
			}
			s.n.master.acked(s.peer, a)
		case kindDocument:
			if err := s.docs.receive(b); err != nil {
				return err
			}
		case kindWait: // a heartbeat
		case kindRefuse:
			return s.link.refusal(b)
		default:
			return fmt.Errorf("%w: kind %d from a slave", ErrWire, k)
		}
	}
}
