package replication

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/warmlog/warmlog/internal/base/fault"
	"github.com/warmlog/warmlog/replication/internal/core"
)

// serveRocketMQ sends the log to a RocketMQ slave, up to the high watermark.
func (n *Node) serveRocketMQ(ctx context.Context, l *link) (err error) {
	address := l.conn.RemoteAddr().String()
	p := newPeer(address, address, RocketMQ)
	p.close = l.conn.Close
	p.setState("waiting until the master accepts messages")
	l.peer, l.dead = p, n.o.dead(RocketMQ)
	if err := errors.Join(l.trust(), n.Ready(ctx)); err != nil {
		return err
	}
	defer func() { n.master.part(p, err) }()
	at, err := readReport(l.r)
	if err != nil {
		return err
	}
	from, err := n.placeRocketMQ(p, at)
	if err != nil {
		n.counters.refused.Add(1)
		return fmt.Errorf("%w: %w", errRefused, err)
	}
	n.connections.move(l.conn, ofRocketMQ)
	p.sent.Store(from)
	p.written.Store(at)
	if err := n.master.join(p); err != nil {
		return err
	}
	n.faults.Observe(fault.Refusing, caller(l.conn, ""), nil)
	return l.duplex(ctx, func() error { return receiveReports(l) }, func(ctx context.Context) error { return n.feedRocketMQ(ctx, l, from) })
}

// maxOffset is larger than any log. A client that reports more uses another protocol.
const maxOffset = int64(1) << 56

// placeRocketMQ returns the physical offset at which a slave continues whose log ends at the given one, or the reason
// why it is refused. A slave with an empty log starts with the last segment, as in RocketMQ.
func (n *Node) placeRocketMQ(p *peer, at int64) (int64, error) {
	ends, known, state := n.log.Ends(), &n.master.rocketEnd, "follows"
	switch {
	case at < 0 || at >= maxOffset:
		return 0, fmt.Errorf("no replication protocol starts with %q", report(at))
	case n.log.Archive.IsUsed():
		return 0, errArchiveProtocol
	case at > ends.Visible:
		known.CompareAndSwap(never, ends.Visible)
		return 0, fmt.Errorf("the slave's log ends at %d, the master's at %d: %s",
			at, ends.Visible, core.KeepBoth)
	case at > 0 && at < ends.Min:
		return 0, fmt.Errorf("the slave's log ends at %d, the master's starts at %d: %s",
			at, ends.Min, core.KeepBoth)
	case at > known.Load():
		return 0, fmt.Errorf("the slave's log ends at %d, and may differ from the master's above %d: %s",
			at, known.Load(), core.KeepBoth)
	case at == 0:
		if at = max(ends.Min, ends.Visible-ends.Visible%n.store.SegmentSize()); at > 0 {
			state = fmt.Sprintf("follows from %d on, because RocketMQ's protocol copies no earlier segments", at)
		}
	}
	p.setState(state)
	return at, nil
}

// readReport reads a report: the end of a slave's log.
func readReport(r io.Reader) (int64, error) {
	var b [reportSize]byte
	_, err := io.ReadFull(r, b[:])
	return int64(binary.BigEndian.Uint64(b[:])), err
}

// receiveReports receives the reports of a slave until the connection ends.
func receiveReports(l *link) error {
	for {
		at, err := readReport(l.r)
		if err != nil {
			return err
		}
		if sent := l.peer.sent.Load(); at < 0 || at > sent {
			return fmt.Errorf("%w: the slave reports the offset %d, but was sent the log up to %d", errWire, at, sent)
		}
		l.peer.written.Store(at)
	}
}

// feedRocketMQ sends the visible log, and a heartbeat when nothing was appended for a while. A body ends with a
// complete record if possible: RocketMQ slaves with the broker id 0 would skip the messages after an incomplete one if
// their master dies.
func (n *Node) feedRocketMQ(ctx context.Context, l *link, from int64) error {
	f := newFeed(n, l, rocketHead, from)
	for {
		visible := n.log.Ends().Visible
		if f.next >= visible {
			idle, cancel := context.WithTimeout(ctx, l.dead/4)
			err := n.log.Await(idle, func() bool { return n.log.Ends().Visible > f.next })
			cancel()
			if errors.Is(err, context.DeadlineExceeded) {
				err = l.send(appendHead(nil, f.next, 0))
			}
			if err != nil {
				return err
			}
			continue
		}
		b, err := f.read(ctx, visible)
		if err != nil {
			return fmt.Errorf("reading the log at %d: %w", f.next, err)
		}
		appendHead(b[:0], f.next, len(b)-rocketHead)
		n.master.addEqual(f.next + int64(len(b)-rocketHead))
		if err := f.send(b, 0); err != nil {
			return err
		}
	}
}

// addEqual records that a slave may have the log up to a physical offset.
func (m *master) addEqual(to int64) {
	for old := m.rocketEnd.Load(); old < to && !m.rocketEnd.CompareAndSwap(old, to); old = m.rocketEnd.Load() {
	}
}

func appendHead(b []byte, off int64, n int) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, uint64(off)), uint32(n))
}
