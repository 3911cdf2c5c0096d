package calls

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/base/backoff"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/store/parts"
)

// A lane keeps the requests of its open calls, because it may have to send them again. These limits bound that memory
// while the master is away. Further callers wait.
const (
	maxBytes = 64 << 20
	maxCalls = 1 << 16
)

// call is an open call.
type call struct {
	kind    Kind
	request []byte
	// Either a caller waits for done, or callback is called.
	done     chan struct{}
	callback func()

	// These are guarded by lane.mu until the call is done.
	number  uint64
	wasSent bool
	since   Position // see resumption
	answer  []byte
	err     error
	isDone  atomic.Bool
}

// lane is a session with its open calls.
type lane struct {
	client    *Client
	session   uint64
	isOrdered bool

	async   atomic.Int64  // open calls with a callback
	changed wake.Point    // a call is done, or the lane is closed
	queued  chan struct{} // signalled when unsent has grown

	mu          sync.Mutex // guards the rest; taken before that of callbacks
	open        map[uint64]*call
	bytes       int      // of their requests
	unsent      []*call  // on the present connection, in order; some may be done
	last        uint64   // the highest number so far
	visible     Position // the last one of the present connection
	failure     error    // of the last connection, unless another one has begun since
	isConnected bool     // the goroutine runs
	isClosed    bool
}

func (l *lane) init(c *Client, isOrdered bool) {
	l.client, l.isOrdered, l.session = c, isOrdered, rand.Uint64()|1
	l.open, l.queued = map[uint64]*call{}, make(chan struct{}, 1)
}

// do adds a call, and waits until it is done.
func (l *lane) do(ctx context.Context, one *call) error {
	one.done = make(chan struct{})
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := l.add(ctx, one); err != nil {
		return err
	}
	select {
	case <-one.done:
	case <-ctx.Done():
		l.mu.Lock()
		l.abandonLocked(one, ctx.Err())
		l.mu.Unlock()
	}
	return one.err
}

// start adds a call with a callback, unless it is refused. It reports whether it has.
func (l *lane) start(ctx context.Context, one *call, refusal error) bool {
	callbacks := &l.client.callbacks
	if refusal = cmp.Or(refusal, callbacks.awaitRoom(ctx, maxCalls)); refusal == nil {
		refusal = l.add(ctx, one)
	}
	if refusal == nil {
		return true
	}
	_ = callbacks.awaitRoom(context.WithoutCancel(ctx), 2*maxCalls) // a refusal takes memory, too
	one.request, one.err = nil, refusal
	one.isDone.Store(true)
	callbacks.add(one)
	callbacks.wake()
	return false
}

// add waits for room, and queues a call.
func (l *lane) add(ctx context.Context, one *call) error {
	var refusal error
	isDecided := false
	try := func() bool {
		if !isDecided {
			isDecided, refusal = l.tryAdd(one)
		}
		return isDecided
	}
	if !try() {
		if err := l.changed.Wait(ctx, try); !isDecided {
			return wake.Explain(err, "too many calls wait for the master")
		}
	}
	return refusal
}

// tryAdd reports false if the call has no room.
func (l *lane) tryAdd(one *call) (isDecided bool, _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isClosed {
		return true, warmlog.ErrClosed
	}
	if isFull := len(l.open) >= maxCalls || l.bytes+len(one.request) > maxBytes; isFull && len(l.open) > 0 {
		return false, nil
	}
	l.last++
	one.number, l.open[l.last], l.bytes = l.last, one, l.bytes+len(one.request)
	if len(l.unsent) > 2*maxCalls { // callers have given up while the master was away
		l.unsent = slices.DeleteFunc(l.unsent, func(c *call) bool { return c.isDone.Load() })
	}
	l.unsent = append(l.unsent, one)
	if one.callback != nil {
		l.async.Add(1)
		l.client.callbacks.add(one)
	}
	if !l.isConnected {
		l.isConnected = true
		l.client.done.Go(l.run)
	}
	select {
	case l.queued <- struct{}{}:
	default:
	}
	return true, nil
}

// finishLocked gives an open call its result.
func (l *lane) finishLocked(one *call, answer []byte, err error) {
	delete(l.open, one.number)
	l.bytes -= len(one.request)
	one.request, one.answer, one.err = nil, answer, err
	one.isDone.Store(true)
	if one.callback == nil {
		close(one.done)
	} else {
		l.async.Add(-1)
		l.client.callbacks.wake()
	}
	l.changed.Changed()
}

// abandonLocked fails a call that has no answer, unless it is done.
func (l *lane) abandonLocked(one *call, cause error) {
	if one.isDone.Load() {
		return
	}
	err := fmt.Errorf("%w: no master has answered", cause)
	if l.failure != nil {
		err = fmt.Errorf("%w: %v", err, l.failure) //nolint:errorlint // callers must not act on that one
	}
	if one.wasSent && !one.kind.isQuery() {
		err = Unknown(err)
	}
	l.finishLocked(one, nil, err)
}

// refuseNew makes all further calls fail.
func (l *lane) refuseNew() {
	l.mu.Lock()
	l.isClosed = true
	l.mu.Unlock()
	l.changed.Changed()
}

func (l *lane) failAll() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, one := range l.open {
		l.abandonLocked(one, warmlog.ErrClosed)
	}
}

// run connects to the master again and again, until a connection ends without an open call.
func (l *lane) run() {
	ctx, replication := l.client.ctx, parts.Of(l.client.store).Replication
	var pauses backoff.Backoff
	for {
		began := time.Now()
		role, err := replication.CallMaster(ctx, l.converse)
		if !l.noteFailure(err) || ctx.Err() != nil {
			return
		}
		if role.Err() != nil || time.Since(began) > maxPause {
			pauses.Reset()
		}
		wake.Pause(role, pauses.Next(minPause, maxPause))
	}
}

// noteFailure records why a connection has ended, and reports whether a call needs another one.
func (l *lane) noteFailure(err error) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failure, l.isConnected = err, len(l.open) > 0
	return l.isConnected
}

// converse sends the open calls over a connection, and receives their answers.
func (l *lane) converse(ctx context.Context, stream io.ReadWriteCloser) error {
	in, head := newFrames(stream, math.MaxUint32), new(answerHead)
	if _, err := stream.Write(appendFrame(nil, l.resume(), nil, nil)); err != nil {
		return err
	}
	// No call leaves before the first answer. A connection that the network has delayed could otherwise bring calls to
	// the master after a later one has searched the log for them.
	if err := l.receive(in, head); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	var sender sync.WaitGroup
	defer sender.Wait()
	defer stream.Close()
	defer cancel()
	sender.Go(func() { l.send(ctx, stream) })
	for {
		if err := l.receive(in, head); err != nil {
			return err
		}
	}
}

// resume queues all open calls for a new connection.
func (l *lane) resume() *resumption {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := &resumption{session: l.session, isOrdered: l.isOrdered, since: Position{math.MaxInt64, math.MaxInt64}}
	l.unsent = slices.SortedFunc(maps.Values(l.open), func(a, b *call) int { return cmp.Compare(a.number, b.number) })
	for _, one := range l.unsent {
		if one.wasSent {
			r.lastSent = one.number
		}
		if one.wasSent && one.kind.isTraced() {
			r.since = r.since.earlier(one.since)
		}
	}
	return r
}

// send writes the queued calls until ctx ends. The receiver gets the error of a write, too.
func (l *lane) send(ctx context.Context, stream io.WriteCloser) {
	defer stream.Close()
	var b []byte
	for {
		if b = l.appendUnsent(recycled(b)); len(b) > 0 {
			if _, err := stream.Write(b); err != nil {
				return
			}
			continue
		}
		select {
		case <-l.queued:
			runtime.Gosched() // the other callers that the same answers have woken then share the write
		case <-ctx.Done():
			return
		}
	}
}

// appendUnsent appends the frames of the next calls.
func (l *lane) appendUnsent(b []byte) []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	head := new(callHead)
	for len(l.unsent) > 0 && len(b) < bufferSize {
		one := l.unsent[0]
		if l.unsent[0], l.unsent = nil, l.unsent[1:]; one.isDone.Load() {
			continue
		}
		if one.wasSent { // the master that has had it before may return
			one.since = one.since.earlier(l.visible)
		} else {
			one.since, one.wasSent = l.visible, true
		}
		*head = callHead{one.number, one.kind}
		b = appendFrame(b, head, nil, one.request)
	}
	return b
}

// receive handles the next answer. head is only a buffer.
func (l *lane) receive(in frames, head *answerHead) error {
	answer, err := in.next(head)
	var refusal error
	if err == nil && head.isError {
		e := new(remoteError)
		_, err = decode(answer, e)
		answer, refusal = nil, e
	}
	switch {
	case err != nil:
		return err
	case head.number == 0 && refusal != nil:
		return errors.New(refusal.Error()) // the master ends the connection
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.visible, l.failure = head.visible, nil
	if one := l.open[head.number]; one != nil {
		l.finishLocked(one, slices.Clone(answer), refusal)
	}
	return nil
}
