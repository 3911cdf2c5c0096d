package replication

import (
	"context"
	"time"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/framing"
)

// feed sends a log over a connection, in blocks.
type feed struct {
	n    *Node
	link *link
	head int    // bytes before the log in a block
	next int64  // physical offset of the next byte
	rest int64  // bytes of a record that is longer than a block, and was sent in part
	buf  []byte // one block
	rate rate

	// The receiver verifies all records, and connects again if one is corrupt. So the sender verifies only its first
	// block, blocks whose sizes do not add up or with listed corruption, and all blocks once it is wary.
	isWary       bool
	mayTrust     bool // the next block
	sendsCorrupt bool // the protocol has frames for corrupt records, unlike RocketMQ's
}

func newFeed(n *Node, l *link, head int, from int64) *feed {
	return &feed{n: n, link: l, head: head, next: from, buf: make([]byte, head+blockSize), rate: rate{perSecond: n.o.Rate}}
}

// newFeed returns a feed for the other node. A copy that completes a log must not fail at the first attempt.
func (s *server) newFeed(from int64) *feed {
	f := newFeed(s.n, s.link, headSize+logHeadSize, from)
	f.sendsCorrupt, f.isWary = true, s.them.Purpose != toFollow
	return f
}

// unsent returns the number of written bytes that were not sent yet.
func (f *feed) unsent() int64 { return f.n.log.Appender.Written() - f.next }

// read returns a block with the next part of the log below a physical offset. It ends with a complete record if
// possible, so that the receiver has nothing to buffer. The caller writes the head.
func (f *feed) read(ctx context.Context, to int64) ([]byte, error) {
	b := f.buf[f.head:]
	n, err := f.n.log.ReadRaw(f.next, b[:min(int64(len(b)), to-f.next)])
	if err != nil {
		return nil, err
	}
	if f.rest > 0 {
		n = int(min(f.rest, int64(n)))
		f.rest -= int64(n)
		return f.buf[:f.head+n], f.rate.wait(ctx, n)
	}
	whole := commitlog.CompleteRaw(f.next, b[:n], f.n.store.SegmentSize())
	f.mayTrust = whole == n || f.isCutAtRecord(b[:n], whole, to)
	if whole > 1 {
		n = whole
	} else if whole == 0 && n >= framing.BlankSize {
		size, _ := framing.Size(b)
		f.rest = int64(size) - int64(n)
	}
	return f.buf[:f.head+n], f.rate.wait(ctx, n)
}

// isCutAtRecord reports whether the bytes of a block after the result of CompleteRaw can begin a record or blank that
// ends at or below a physical offset.
func (f *feed) isCutAtRecord(block []byte, whole int, to int64) bool {
	off, b, segmentSize := f.next+int64(whole), block[whole:], f.n.store.SegmentSize()
	if len(b) < framing.BlankSize { // whole is one byte too large after an invalid head
		return whole > 0 && commitlog.CompleteRaw(f.next, block[:whole], segmentSize) == whole
	}
	if commitlog.CompleteRaw(off, b, segmentSize) != 0 {
		return false
	}
	size, magic := framing.Size(b)
	isPlausible := magic == framing.MagicBlank || len(b) < framing.HeaderSize || framing.PlausibleHead(b, off)
	return isPlausible && off+int64(size) <= to
}

// send sends a block that read has returned. The log continues after omitted more bytes.
func (f *feed) send(block []byte, omitted int64) error {
	n := int64(len(block) - f.head)
	f.link.peer.sent.Store(f.next + n + omitted)
	if err := f.link.send(block); err != nil {
		return err
	}
	f.next += n + omitted
	f.link.peer.bytes.Add(n)
	return nil
}

// block sends the next part of the log below a physical offset.
func (f *feed) block(ctx context.Context, to int64, ends commitlog.Ends) error {
	listed, isListed := f.n.repairs.store.List().Next(f.next)
	verifies := f.rest == 0 && (f.isWary || !f.mayTrust || isListed && listed.From < f.next+blockSize)
	if verifies {
		switch found, err := f.check(ctx, to); {
		case err != nil:
			return err
		case found == nil:
		case found.From > f.next:
			to = found.From
		case f.sendsCorrupt:
			return f.sendCorrupt(ctx, *found, ends.Visible)
		default:
			f.rest = found.Size() // the other node refuses these bytes, unless they pass its checks
		}
	}
	within := f.rest > 0
	b, err := f.read(ctx, to)
	if err != nil {
		return err
	}
	if !within && !verifies && !f.mayTrust {
		f.rest = 0
		return f.block(ctx, to, ends)
	}
	f.mayTrust = true
	omitted := int64(0)
	if n := commitlog.LongBlank(f.next, b[f.head:], f.n.store.SegmentSize()); n > 0 && !within {
		b, omitted, f.rest = b[:f.head+framing.BlankSize], n-framing.BlankSize, 0
	}
	logHead{f.next, ends.Visible, f.n.master.frameTime()}.put(b[headSize:])
	return f.send(seal(b, kindLog), omitted)
}

// heartbeat returns a frame without records, which has the high watermark.
func (n *Node) heartbeat(next int64, ends commitlog.Ends) []byte {
	b := make([]byte, headSize+logHeadSize)
	logHead{next, ends.Visible, n.master.frameTime()}.put(b[headSize:])
	return seal(b, kindLog)
}

// rate limits bytes per second.
type rate struct {
	perSecond int64
	free      time.Time // when the next bytes may be sent
}

// wait waits until n more bytes are within the limit.
func (r *rate) wait(ctx context.Context, n int) error {
	if r.perSecond > 0 {
		sleep(ctx, time.Until(r.free))
		r.free = time.Now().Add(time.Duration(float64(n) / float64(r.perSecond) * float64(time.Second)))
	}
	return ctx.Err()
}
