package replication

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication/internal/core"
)

var errSegmentSize = errors.New("the master's segments have another size")

// rocketStream reads the log that a RocketMQ master sends.
type rocketStream struct {
	l       *link
	in      bodyReader
	log     []byte // received, but not appended yet; it ends at in.next
	omitted int64  // zeros of a long blank at the beginning of log, which were received and dropped
	buf     []byte
	rate    rate

	recorded bool // the core knows that the log has records of this master
}

// request asks a master for its log from a physical offset on. 0: from its last segment on.
func (n *Node) request(l *link, from int64) (*rocketStream, error) {
	s := &rocketStream{l: l, in: bodyReader{segment: n.store.SegmentSize(), next: from}, buf: make([]byte, blockSize),
		rate: rate{perSecond: n.o.Rate}}
	return s, errors.Join(l.trust(), l.send(report(from)))
}

// report returns the report of a log that ends at a physical offset.
func report(end int64) []byte { return binary.BigEndian.AppendUint64(nil, uint64(end)) }

// receive receives a part of the log, or a heartbeat.
func (s *rocketStream) receive(ctx context.Context) error {
	n, err := s.l.Read(s.buf)
	before := len(s.log)
	log, invalid := s.in.append(s.log, s.buf[:n])
	s.log = log
	s.l.peer.bytes.Add(int64(len(log) - before))
	return errors.Join(invalid, err, s.rate.wait(ctx, n))
}

// followRocketMQ follows a RocketMQ master until the connection ends.
func (n *Node) followRocketMQ(ctx context.Context, l *link) error {
	ends := n.log.Ends()
	if ends.Failed != nil {
		return ends.Failed
	}
	if n.hasArchive() {
		return refusedHere(errArchiveProtocol)
	}
	if err := layout.RecordRocketMQMaster(n.log.Paths); err != nil { // a broker imports its timers later
		return err
	}
	// RocketMQ masters only send what consumers may see. Remove the limit of an earlier master.
	if err := n.log.SetVisibleLimit(math.MaxInt64); err != nil {
		return err
	}
	n.takeRocketMQSegmentSize()
	s, err := n.request(l, ends.Written)
	if err == nil {
		err = n.compareEnd(ctx, l.peer, ends.Written)
	}
	l.work.Go(func() { l.sendHeartbeats(ctx, func() []byte { return report(n.log.Ends().Written) }) })
	for err == nil {
		state := "follows"
		if ends := n.log.Ends(); ends.Min > 0 {
			state = fmt.Sprintf("follows; the log starts at %d, because RocketMQ's protocol copies no earlier segments", ends.Min)
		}
		l.peer.setState(state)
		received := s.receive(ctx)
		err = errors.Join(n.appendRocketMQ(ctx, s), received, n.log.Ends().Failed)
		if err == nil { // the protocol does not tell where the log of the master ends
			n.currency.set(clock() + int64(l.dead))
		}
	}
	return err
}

// appendRocketMQ appends the complete records that were received, and reports the new end.
func (n *Node) appendRocketMQ(ctx context.Context, s *rocketStream) error {
	begin, size := s.in.next-int64(len(s.log))-s.omitted, n.store.SegmentSize()
	whole := commitlog.CompleteRaw(begin, s.log, size)
	if blank := commitlog.LongBlank(begin, s.log, size); blank > 0 {
		have := min(int64(len(s.log)), blank-s.omitted)
		s.log, s.omitted = append(s.log[:framing.BlankSize], s.log[have:]...), s.omitted+have-framing.BlankSize
		if whole = 0; s.in.next >= begin+blank {
			whole = framing.BlankSize
		}
	}
	if whole == 0 {
		return nil
	}
	if !s.recorded {
		if err := n.driver.step(ctx, core.Foreign{From: begin}); err != nil {
			return err
		}
		s.recorded = true
	}
	err := n.log.AppendRaw(ctx, begin, s.log[:whole])
	if errors.Is(err, message.ErrCorrupt) {
		if passed, failed := n.repairs.store.Salvage(ctx, begin, s.log); passed > 0 {
			whole, err = passed, failed
		}
	}
	if errors.Is(err, message.ErrTruncated) { // maybe no start of a record, instead of an incomplete one
		_, err = commitlog.CheckRaw(begin, s.log, size)
		if errors.Is(err, commitlog.ErrBlank) || errors.Is(err, message.ErrSize) {
			err = fmt.Errorf("%w than this node's, %d bytes: %w", errSegmentSize, size, err)
		}
	}
	if err != nil {
		return err
	}
	s.log = s.log[:copy(s.log, s.log[whole:])]
	end := begin + int64(whole) + s.omitted
	s.omitted = 0
	if err := s.l.send(report(end)); err != nil {
		return err
	}
	return n.appendRocketMQ(ctx, s) // records can follow a long blank
}

// comparedEnd is how much of the end of this node's log is compared with a RocketMQ master's.
const comparedEnd = 32 << 10

// compareEnd returns an error if the master does not have the last records of this log, which ends at end.
//
// RocketMQ's protocol has no epochs. A master sends its log from any offset on, even if the slave's log is different
// below it. If the master's log is shorter, it sends nothing, and no error. Therefore the slave first reads the end of
// its own log from the master, over a second connection. If that fails, it follows like a RocketMQ slave.
func (n *Node) compareEnd(ctx context.Context, p *peer, end int64) error {
	size := n.store.SegmentSize()
	if end%size == 0 {
		return nil // the last record is in the previous segment, which the master may have deleted
	}
	from := max(n.log.Ends().Min, end-end%size, end-comparedEnd, 1) // 0 means the last segment
	p.setState("comparing the end of the log with the master's")
	var theirs []byte
	err := n.connect(ctx, p.name, func(ctx context.Context, l *link) error {
		s, err := n.request(l, from)
		// After two heartbeats, the master has no more. A busy one may send one before the first body.
		for err == nil && s.in.next < end && s.in.heartbeats < 2 {
			err = s.receive(ctx)
		}
		theirs = s.log[:min(int64(len(s.log)), end-from)]
		return err
	})
	if err != nil && !errors.Is(err, errWire) && !errors.Is(err, errSegmentSize) {
		n.o.Logger.Warn("comparing the end of the log with the master's failed; following without it", "error", err)
		return ctx.Err()
	}
	if err != nil {
		return err
	}
	ours := make([]byte, len(theirs))
	if _, err := n.log.ReadRaw(from, ours); err != nil {
		return err
	}
	switch to := from + int64(len(theirs)); {
	case !bytes.Equal(ours, theirs) && !n.repairs.store.Explains(ctx, from, theirs):
		return fmt.Errorf("%w before %d, the end of this node's: %s", errDiverged, end, core.KeepBoth)
	case to < end:
		return fmt.Errorf("%w: this node's ends at %d, and the master sends nothing from %d on, "+
			"because its log is shorter or it has deleted this part: %s", errDiverged, end, to, core.KeepBoth)
	}
	return nil
}
