package calls

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/base/wake"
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
	order   order    // has queues only for an Appending request of the ordered lane
	halts   bool     // its refusal has halted those queues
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
	// waking counts the answers that have arrived, until their callers run. woken is notified when none is left. With
	// this and the master's bursts, 64 writers share one sync instead of two.
	waking atomic.Int64
	woken  wake.Point

	mu          sync.Mutex // guards the rest; taken before that of callbacks
	open        map[uint64]*call
	bytes       int      // of their requests
	unsent      []*call  // on the present connection, in order; some may be done
	last        uint64   // the highest number so far
	visible     Position // the last one of the present connection
	failure     error    // of the last connection, unless another one has begun since
	isConnected bool     // the goroutine runs
	isClosed    bool
	halts       halts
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
	l.endWaking()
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
	one.order.number = l.last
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
		l.waking.Add(1)
		close(one.done)
	} else {
		l.async.Add(-1)
		l.client.callbacks.wake()
	}
	l.changed.Changed()
}

// haltLocked notes that the refusal of an open call makes later ones fail, if it does. It returns the error for the
// caller, which wraps the first refusal if the call has failed behind another.
func (l *lane) haltLocked(one *call, refusal error) error {
	cause, err := refusal, refusal
	if first := l.halts.cause(&one.order); first != nil && errors.Is(refusal, errBehind) {
		cause, err = first, fmt.Errorf("%w: %w", errBehind, first)
	}
	if one.halts = one.callback != nil && errors.Is(refusal, errHalts); one.halts {
		l.halts.add(&one.order, cause)
		l.client.callbacks.halting.Add(1)
	}
	return err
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

func (l *lane) endWaking() {
	if l.waking.Add(-1) == 0 {
		l.woken.Changed()
	}
}
