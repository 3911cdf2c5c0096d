package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/store/retention"
	"github.com/warmlog/warmlog/replication/internal/core"
)

// copier copies the log of another node over one connection.
type copier struct {
	n       *Node
	link    *link
	nonce   []byte // of the other node; see logRange.mac
	purpose purpose
	docs    *exchange
	donor   *donor
	rate    rate                    // of received bytes
	fail    context.CancelCauseFunc // ends the connection
	// syncsLater is set at a Flushed slave. It goes on appending while flush syncs, and acknowledges only synced bytes.
	// With a sync for each frame, it would fall behind a master whose syncs are a little faster.
	syncsLater bool
	accepted   atomic.Int64  // end of the log that may be acknowledged; see caughtUp
	appended   chan struct{} // wakes flush
	isCut      atomic.Bool   // the last block was nearly full, so the rest of its group probably follows

	isWelcomed bool
	numbering  *awaitedNumbering // nil unless the start of the copy waits for it

	// See tombstones.go.
	tombstones  tombstones         // as far as they have arrived, before the welcome
	corrections []warmlog.Deletion // for the start of the copy

	floors []retention.Floor // of the welcome

	shown     int64 // the last high watermark of the other node, or 0
	isShowDue bool  // the store has not got it yet
	renewal   renewal

	placed   atomic.Bool   // the other node has said where the log continues
	from     int64         // there; written before placed
	next     int64         // physical offset of the next byte
	partial  []byte        // of a record or blank that is not complete yet; it ends at next
	end      int64         // the copy is incomplete below this offset; 0: not any more
	promise  time.Duration // for which an acknowledgement keeps this node from leading; 0: there is no lease
	result   core.Copied   // of a node that is not a slave
	complete bool          // a node that is not a slave has everything
	clock    atomic.Int64  // of the last frame; see ack

	compared  *welcome // whose range is compared byte by byte, or nil
	collected []byte   // of a corrupt range that is not complete yet; it begins at next
}

// copyFrom copies the log of the node at the other end of a connection: as a slave until the connection ends, otherwise
// until it has what it wants.
func (n *Node) copyFrom(ctx context.Context, l *link, why purpose, what want) (core.Copied, error) {
	nonce, err := n.introduce(l, why, what)
	if err != nil {
		return core.Copied{}, err
	}
	inner, cancel := context.WithCancelCause(ctx)
	c := &copier{n: n, link: l, nonce: nonce, purpose: why, docs: newExchange(n, l), rate: rate{perSecond: n.o.Rate}, fail: cancel}
	c.donor = newDonor(n, l)
	c.appended = make(chan struct{}, 1)
	c.appended <- struct{}{} // an earlier connection can have left unsynced records
	c.syncsLater = why == toFollow && n.log.Flushed
	defer cancel(nil)
	l.work.Go(func() { l.sendHeartbeats(inner, c.heartbeat) })
	err = c.run(inner)
	if c.syncsLater { // reports to other nodes must not name bytes that a power cut can lose
		_ = n.log.Flush(context.Background(), n.log.Ends().Written) // Ends reports a failure
	}
	isUntold := !errors.Is(err, errRefused) || errors.Is(err, core.ErrTooOld)
	if err != nil && ctx.Err() == nil && isUntold {
		// No read limits this write any more.
		l.limitWrites()
		_ = l.sendJSON(kindRefuse, refusal{Reason: err.Error()}) // for the other node's status; the connection may be closed
	}
	return c.result, err
}

// heartbeat returns a frame for an idle connection. A failed log ends the connection: the master must not count on it.
func (c *copier) heartbeat() []byte {
	if !c.placed.Load() {
		return seal(make([]byte, headSize), kindWait)
	}
	if err := c.n.log.Ends().Failed; err != nil {
		c.fail(err)
	}
	return c.held().frame()
}

// held returns what this node has of the master's log.
func (c *copier) held() ack {
	ends := c.n.log.Ends()
	if ends.Written < c.from { // it has started over, and is empty
		return ack{c.from, c.from, c.clock.Load()}
	}
	written := min(ends.Written, max(c.accepted.Load(), c.from))
	held := ack{written, min(ends.Durable, written), c.clock.Load()}
	if c.syncsLater {
		held.written = max(held.flushed, c.from)
	}
	return held
}

// run processes the frames of the other node.
func (c *copier) run(ctx context.Context) error {
	defer context.AfterFunc(ctx, c.link.interrupt)()
	in := readAhead{link: c.link}
	for !c.complete {
		k, b, err := in.next()
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err != nil {
			return err
		}
		if err := c.frame(ctx, k, b); err != nil {
			return err
		}
	}
	return nil
}

// frame processes one frame.
func (c *copier) frame(ctx context.Context, k kind, b []byte) error {
	switch k {
	case kindWait:
		c.link.receiveWait(b)
		if !c.placed.Load() { // the other node sends these until it has the first acknowledgement
			c.link.peer.setState("waits until the master accepts slaves")
		}
		return nil
	case kindRefuse:
		return c.link.refusal(b)
	case kindWelcome:
		return c.receiveWelcome(ctx, b)
	case kindNumbering:
		return c.receiveNumbering(ctx, b)
	case kindCompare:
		return c.compareBytes(ctx, b)
	}
	if k == kindDeletions && !c.isWelcomed {
		return c.tombstones.receive(b)
	}
	if !c.placed.Load() {
		return fmt.Errorf("%w: kind %d before a welcome", errWire, k)
	}
	switch k {
	case kindLog:
		return c.records(ctx, b)
	case kindDeletions:
		list, err := decode[[]consumequeue.Deletion](k, b)
		if err != nil {
			return err
		}
		return c.n.log.ApplyDeletions(list)
	case kindDocument, kindDocumentHead, kindDocumentPart, kindDocumentAck:
		return c.docs.receive(k, b)
	case kindCorrupt:
		return c.corrupt(ctx, b)
	case kindFetch, kindBytes:
		return c.donor.receive(k, b)
	default:
		return fmt.Errorf("%w: kind %d from a master", errWire, k)
	}
}

// receiveWelcome adopts the report of the other node, and goes on to the start of the copy.
func (c *copier) receiveWelcome(ctx context.Context, b []byte) error {
	if c.isWelcomed {
		return fmt.Errorf("%w: a second welcome", errWire)
	}
	w, err := decodeWelcome(b)
	if err != nil {
		return err
	}
	if c.result.Report, err = c.link.reportIn(w.Report); err != nil {
		return err
	}
	if c.purpose == toComplete && c.n.contains(w.Tail, w.End) {
		c.complete, c.result.Contained = true, true // the other log is a part of this one, whatever its epochs are
		return nil
	}
	c.isWelcomed, c.renewal.end = true, w.End
	c.n.currency.set(0) // the welcome may truncate the log
	return c.welcomed(ctx, &w)
}

// records appends received bytes of the log, and acknowledges them.
func (c *copier) records(ctx context.Context, b []byte) error {
	h, b, err := decodeLog(b)
	if err != nil {
		return err
	}
	if c.purpose == toFollow {
		if c.promise > 0 { // first the promise, then the acknowledgement that contains it
			c.n.promised.Store(clock() + int64(c.promise))
		}
		c.clock.Store(h.clock)
		c.link.peer.written.Store(h.visible)
		defer c.renewCurrency(h.clock)
	}
	// Appends wait for the acknowledgement, so it goes ahead of a high watermark that only shows earlier records. That
	// saves a lone writer about 5 % of its time. The first one and a lower one must hide these records, and come first.
	showsEarlier := c.end == 0 && c.shown > 0 && c.shown <= h.visible && h.visible <= h.off
	if c.purpose == toFollow || len(b) > 0 { // a log that sends no records may be another one
		c.shown, c.isShowDue = h.visible, true
	}
	if !showsEarlier || len(b) == 0 {
		if err := c.show(); err != nil {
			return err
		}
	}
	if len(b) == 0 {
		c.complete = c.purpose == toComplete // see serveMissing
		return nil
	}
	return cmp.Or(c.store(ctx, h.off, b), c.show())
}

// show passes the last high watermark of the other node to the store, unless that has it.
func (c *copier) show() error {
	if !c.isShowDue {
		return nil
	}
	c.isShowDue = false
	return c.n.log.SetVisibleLimit(c.shown)
}

// store appends the bytes at a physical offset, and acknowledges them.
func (c *copier) store(ctx context.Context, off int64, b []byte) error {
	if err := c.rate.wait(ctx, len(b)); err != nil { // the master waits, too: no buffer grows
		return err
	}
	if err := c.append(ctx, off, b); err != nil {
		return err
	}
	c.link.peer.bytes.Add(int64(len(b)))
	c.isCut.Store(len(b) > blockSize*7/8)
	return c.acknowledge(ctx)
}

// acknowledge reports the end of the log after an append, or leaves that to flush.
func (c *copier) acknowledge(ctx context.Context) error {
	written := c.n.log.Ends().Written
	if c.syncsLater && c.end != 0 && written >= c.end { // the copy is complete once it is synced
		if err := c.n.log.Flush(ctx, written); err != nil {
			return err
		}
	}
	if err := c.caughtUp(ctx, written); err != nil {
		return err
	}
	c.accepted.Store(written)
	signal(c.appended)
	if c.syncsLater {
		// Appends wait for the sync, and for nothing that this goroutine does next. Starting it on this processor
		// instead of waking another one saves them a tenth of their time.
		runtime.Gosched()
		return nil
	}
	return c.link.sendOrBeat(c.held().frame())
}

// append appends bytes of the log, which can end within a record.
func (c *copier) append(ctx context.Context, off int64, b []byte) error {
	if off != c.next {
		return fmt.Errorf("%w: received bytes for %d, the log continues at %d", commitlog.ErrDiscontinuous, off, c.next)
	}
	isHead := len(b) == framing.BlankSize && len(c.partial) == 0
	if n := commitlog.LongBlank(off, b, c.n.store.SegmentSize()); n > 0 && isHead {
		c.next += n
		return c.writeOrFree(ctx, off, b)
	}
	c.next += int64(len(b))
	if len(c.partial) > 0 {
		c.partial = append(c.partial, b...)
		b = c.partial
	}
	begin := c.next - int64(len(b))
	whole := commitlog.CompleteRaw(begin, b, c.n.store.SegmentSize())
	if whole > 0 {
		if err := c.writeOrFree(ctx, begin, b[:whole]); err != nil {
			return err
		}
	}
	c.partial = append(c.partial[:0], b[whole:]...)
	return nil
}

// write appends whole records and blanks.
func (c *copier) write(ctx context.Context, off int64, b []byte) error {
	if c.syncsLater {
		return c.n.log.WriteRaw(off, b)
	}
	return c.n.log.AppendRaw(ctx, off, b)
}

// flush syncs received records and acknowledges them, for a master that waits for that or at a Flushed slave.
func (c *copier) flush(ctx context.Context) {
	for {
		select {
		case <-c.appended:
		case <-ctx.Done():
			return
		}
		c.awaitGroup()
		ends, began := c.n.log.Ends(), time.Now()
		if err := c.n.log.Flush(ctx, ends.Written); err != nil {
			c.fail(err)
			return
		}
		// At a slave, peer.written is the high watermark of the master.
		took, isOvertaken := time.Since(began), c.link.peer.written.Load() >= ends.Written
		if c.link.send(c.held().frame()) != nil {
			return
		}
		if c.n.o.Lease != nil && ends.Durable < ends.Written {
			c.n.log.Disk.ObserveSlaveSync(took, isOvertaken)
		}
	}
}

// maxGroupWait limits the wait for the rest of a group.
const maxGroupWait = 2 * time.Millisecond

// awaitGroup waits for the rest of a group of several blocks. With a sync for its first block and one for the others,
// 512 writers would lose a sixth of their rate on a cloud volume.
func (c *copier) awaitGroup() {
	if !c.isCut.Load() {
		return
	}
	limit := time.NewTimer(maxGroupWait)
	defer limit.Stop()
	for c.isCut.Load() {
		select {
		case <-c.appended:
		case <-limit.C:
			return
		}
	}
}
