package replication

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// link is a connection between two nodes. Only one goroutine may receive.
type link struct {
	conn net.Conn
	raw  io.Reader      // conn, without the TLS that encrypt adds
	r    *bufio.Reader  // reads from the link itself, for the deadlines
	in   frames         // reads from r
	peer *peer          // nil: the other node is not known yet
	dead time.Duration  // how long the other node may be silent
	work sync.WaitGroup // goroutines that end with the connection

	secretForm int       // index of the form of the secret that this node offers, or has accepted
	isFull     bool      // as the hello of a connecting slave has said
	supplies   *supplies // of a slave that connects to follow; else nil

	caller  string      // the name in the hello of an accepted connection
	refused atomic.Bool // this node has sent a refusal

	interrupted atomic.Bool // see interrupt

	trusted bool // each read has its own deadline
	writing lock // held while a frame is written

	// period is the time in which four heartbeats are sent, in ns. hurry makes their sender send one now.
	period atomic.Int64
	hurry  chan struct{}
}

// newLink returns a link that accepts only small frames: see trust.
func newLink(conn net.Conn, dead time.Duration) *link {
	l := &link{conn: conn, raw: conn, dead: dead, writing: newLock(), hurry: make(chan struct{}, 1)}
	l.period.Store(int64(dead))
	l.r = bufio.NewReaderSize(l, 4<<10)
	l.in = frames{r: l.r, max: maxProof}
	return l
}

// Read implements io.Reader.
func (l *link) Read(b []byte) (int, error) {
	if l.trusted {
		if err := l.conn.SetReadDeadline(time.Now().Add(l.dead)); err != nil {
			return 0, err
		}
	}
	if l.interrupted.Load() { // after the deadline is set, which may replace that of interrupt
		return 0, os.ErrDeadlineExceeded
	}
	n, err := l.raw.Read(b)
	if n > 0 && l.peer != nil {
		l.peer.touch()
	}
	if errors.Is(err, os.ErrDeadlineExceeded) { // a write to the silent node may block, too
		l.limitWrites()
	}
	return n, err
}

// limitWrites makes the write in progress and later ones fail if they block for as long as a node may be silent.
func (l *link) limitWrites() {
	_ = l.conn.SetWriteDeadline(time.Now().Add(l.dead)) // fails if the connection is closed, which ends writes, too
}

// interrupt makes the read in progress and all later ones fail. The link can still send.
func (l *link) interrupt() {
	l.interrupted.Store(true)
	_ = l.conn.SetReadDeadline(time.Now()) // fails if the connection is closed, which ends reads, too
}

// trust accepts large frames from an authenticated node, and disconnects it only if nothing arrives for a while.
func (l *link) trust() error {
	l.trusted, l.in.max = true, maxFrame
	return l.conn.SetDeadline(time.Time{})
}

// duplex runs both directions of a connection until one of them ends, and returns the first error.
func (l *link) duplex(ctx context.Context, receive func() error, send func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	// If the other end is unreachable in one direction, sending blocks, and the receiving goroutine notices it.
	defer context.AfterFunc(ctx, func() { _ = l.conn.Close() })()
	l.work.Go(func() { cancel(receive()) })
	cancel(send(ctx))
	l.work.Wait()
	return context.Cause(ctx)
}

// send sends a sealed frame.
func (l *link) send(frame []byte) error {
	l.writing.lock()
	defer l.writing.unlock()
	_, err := l.conn.Write(frame)
	return err
}

// sendOrBeat is send for the receiving goroutine, and a frame that a heartbeat can replace. No read notices a silent
// node while it waits, so its write has a deadline. If another frame is being written, it requests a heartbeat instead.
func (l *link) sendOrBeat(frame []byte) error {
	select {
	case l.writing <- struct{}{}:
		defer l.writing.unlock()
		l.limitWrites()
		if _, err := l.conn.Write(frame); err != nil {
			return err
		}
		return l.conn.SetWriteDeadline(time.Time{})
	default:
		signal(l.hurry)
		return nil
	}
}

// sendJSON sends a frame with a JSON value.
func (l *link) sendJSON(k kind, v any) error {
	b, err := encode(k, v)
	if err != nil {
		return err
	}
	return l.send(b)
}

// expect returns the content of the next frame, which must be of a kind. It is valid until the next frame is read.
func (l *link) expect(want kind) ([]byte, error) {
	k, b, err := l.in.next()
	switch {
	case err != nil || k == want:
		return b, err
	case k == kindRefuse && l.peer != nil:
		return nil, l.refusal(b)
	}
	return nil, fmt.Errorf("%w: kind %d instead of %d", errWire, k, want)
}

// refusal returns the error for a frame of kind kindRefuse.
func (l *link) refusal(b []byte) error {
	r, err := decode[refusal](kindRefuse, b)
	if err != nil {
		return err
	}
	return fmt.Errorf("refused by %s: %w", l.peer.address, &r)
}

// sendHeartbeats sends heartbeats until ctx ends. Other frames do not replace them: documents renew no promise.
func (l *link) sendHeartbeats(ctx context.Context, heartbeat func() []byte) {
	for {
		select {
		case <-time.After(max(time.Duration(l.period.Load())/4, time.Millisecond)):
		case <-l.hurry:
		case <-ctx.Done():
			return
		}
		l.beat(heartbeat)
	}
}

// beat sends one heartbeat.
func (l *link) beat(heartbeat func() []byte) {
	l.writing.lock() // first, so that a heartbeat is never older than the frame before it
	defer l.writing.unlock()
	_, _ = l.conn.Write(heartbeat()) // the receiving goroutine gets the same error
}

// beatWithin makes the heartbeats often enough for another node that needs one within a time; 0: it has not said.
func (l *link) beatWithin(d time.Duration) {
	if d <= 0 || int64(d) >= l.period.Load() {
		return
	}
	l.period.Store(int64(d))
	select {
	case l.hurry <- struct{}{}:
	default:
	}
}

// waitFrame returns the heartbeat of a node before the other one follows. It tells how long that one may be silent.
func (l *link) waitFrame() []byte {
	return seal(binary.BigEndian.AppendUint64(make([]byte, headSize), uint64(l.dead)), kindWait)
}

// awaitedFrame is waitFrame with a physical offset: see server.announceAwaited.
func (l *link) awaitedFrame(off int64) []byte {
	return seal(binary.BigEndian.AppendUint64(l.waitFrame(), uint64(off)), kindWait)
}

// questionFrame returns a frame that a slave answers with a heartbeat: see question.go.
func questionFrame() []byte { return seal(make([]byte, headSize+1), kindWait) }

// currencyFrame returns a frame that tells a slave whether its master is current. Its last byte is 1 if it is not.
func currencyFrame(isStale bool) []byte {
	b := make([]byte, headSize+2)
	if isStale {
		b[headSize+1] = 1
	}
	return seal(b, kindWait)
}

// receiveWait handles the content of such frames.
func (l *link) receiveWait(b []byte) {
	switch len(b) {
	case 1:
		signal(l.hurry)
	case 2:
		l.peer.isMasterStale.Store(b[1] != 0)
	case 8:
		l.beatWithin(time.Duration(binary.BigEndian.Uint64(b)))
	case 16:
		l.peer.awaited.Store(int64(binary.BigEndian.Uint64(b[8:])))
	}
}
