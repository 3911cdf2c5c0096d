package replication

import (
	"math"
	"time"
)

// inbox receives the frames of a link for one goroutine, which usually reads them itself: wake-ups between two
// goroutines take longer than the read of a small frame. In two cases another goroutine receives the next frame while
// the caller processes the last one:
//
//   - The last one was large. More of the log is likely to follow, and both steps can then run at the same time.
//   - The caller takes long. It may be blocked in a write, which only a read that gets nothing ends: see [link.Read].
type inbox struct {
	link *link
	// late calls readAhead. Between calls of next, either it is active or readAhead has been started.
	late  *time.Timer
	ahead chan received // the result of readAhead
	spare []byte        // the buffer that the link does not use now
}

// received is the result of [frames.next].
type received struct {
	kind    kind
	content []byte
	err     error
}

// largeFrame is the size in bytes from which a frame is large.
const largeFrame = blockSize / 2

func newInbox(l *link) *inbox {
	in := &inbox{link: l, ahead: make(chan received, 1)}
	in.late = time.AfterFunc(math.MaxInt64, in.readAhead)
	return in
}

// next is [frames.next].
func (in *inbox) next() (kind, []byte, error) {
	var r received
	if in.late.Stop() {
		r = in.receive()
	} else {
		r = <-in.ahead
	}
	if len(r.content) >= largeFrame {
		go in.readAhead()
	} else {
		in.late.Reset(in.link.dead / 8)
	}
	return r.kind, r.content, r.err
}

// close ends all reads of the link.
func (in *inbox) close() {
	in.link.interrupt()
	if !in.late.Stop() {
		<-in.ahead
	}
}

// readAhead receives a frame into the other buffer.
func (in *inbox) readAhead() {
	in.link.in.buf, in.spare = in.spare, in.link.in.buf
	in.ahead <- in.receive()
}

func (in *inbox) receive() (r received) {
	r.kind, r.content, r.err = in.link.in.next()
	return r
}
