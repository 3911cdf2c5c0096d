package calls

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/base/tasks"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/replication"
)

var errReplaced = errors.New("the caller has connected again")

// reportInterval is the time after which a caller without answers learns the high watermark. It limits the part of the
// log that the next master has to search.
const reportInterval = time.Second

// connection is the master's end of a lane.
type connection struct {
	server *Server
	resumption

	ctx   context.Context
	end   context.CancelCauseFunc
	ended chan struct{} // closed when no call of the connection can write any more

	// stored has the records of the session's calls from before the connection, and lastStored their highest number.
	// unknown is the reason why the log cannot tell, or nil.
	stored     map[uint64][]parts.CallRecord
	lastStored uint64
	unknown    error
	// lastStoredIn is lastStored for each queue.
	lastStoredIn map[consumequeue.Named]uint64

	halts halts // used by the goroutine of run, or by the callback of a refusal while that one waits

	hasPrevailed atomic.Bool // see awaitPrevailing

	tasks   tasks.Queue
	running sync.WaitGroup

	queued  chan struct{} // signalled when answers has grown
	mu      sync.Mutex
	answers []byte     // frames; guarded by mu
	head    answerHead // a buffer; guarded by mu
}

// run serves the calls until one of them fails for a passing reason, and returns that.
func (c *connection) run(in frames, stream io.ReadWriteCloser) error {
	defer c.running.Wait()
	// A caller that does not read must not keep the next connection of its session waiting.
	context.AfterFunc(c.ctx, func() { time.AfterFunc(maxPause, func() { _ = stream.Close() }) })
	c.running.Go(func() { c.send(stream) })
	err := c.server.ready(c.ctx)
	if err == nil {
		err = c.search()
	}
	if err == nil {
		c.queue(0, nil, nil)
	}
	for err == nil {
		err = c.beginArrived(in)
	}
	c.end(err)
	return context.Cause(c.ctx)
}

// beginArrived waits for a call, and starts it with those that have arrived with it. Their appends share a sync.
func (c *connection) beginArrived(in frames) error {
	var head callHead
	request, err := in.next(&head)
	if err != nil {
		return err
	}
	defer parts.Of(c.server.store).Burst()()
	for err == nil {
		if err = c.begin(head, request); err != nil || !in.hasNext() {
			break
		}
		request, err = in.next(&head)
	}
	return err
}

// search finds the records of the calls that the caller will repeat.
func (c *connection) search() (err error) {
	from, p := c.since.Physical, parts.Of(c.server.store)
	if from == math.MaxInt64 {
		return nil
	}
	if end, hasEnded := p.Replication.EpochEnd(c.since.Epoch); hasEnded { // this log may lack the rest of that epoch
		from = min(from, end)
	}
	c.stored, err = p.FindCalls(c.ctx, c.session, from)
	c.lastStoredIn = map[consumequeue.Named]uint64{}
	for number, records := range c.stored {
		c.lastStored = max(c.lastStored, number)
		for _, r := range records {
			q := consumequeue.Named{Topic: r.Topic, ID: r.QueueID}
			c.lastStoredIn[q] = max(c.lastStoredIn[q], number)
		}
	}
	if errors.Is(err, warmlog.ErrGone) || errors.Is(err, warmlog.ErrCorrupt) {
		c.stored, c.unknown, err = nil, Unknown(err), nil
	}
	return err
}

// attempt is a call that the connection has begun.
type attempt struct {
	callHead
	// from is the end of the log before the call, or math.MaxInt64 if a refusal for too few slaves shows that it has
	// written nothing.
	from int64
	// isEarly is set while a new master hides the end of the log that it has taken over. The caller may know those
	// messages, so a refusal such as that of a trim beyond the end of a queue proves nothing.
	isEarly bool
}

// begin starts a call. It returns an error if the connection has ended.
func (c *connection) begin(head callHead, request []byte) error {
	if err := context.Cause(c.ctx); err != nil {
		return err
	}
	call := &Call{ID: work.Call{Session: c.session, Number: head.number}, IsRepeated: head.number <= c.lastSent}
	call.Stored = c.stored[head.number]
	h, err := c.server.handlerOf(head.kind)
	p := parts.Of(c.server.store)
	a := attempt{head, p.Appender.End(), p.Log.Max() < p.Replication.AcceptedFrom()}
	isLost := call.IsRepeated && head.kind.isTraced() && call.Stored == nil
	if isLost && c.isOrdered && err == nil {
		err = c.awaitPrevailing()
	}
	switch {
	case err != nil:
		c.answer(a, nil, err)
	case isLost && c.unknown != nil:
		c.queue(head.number, nil, c.unknown)
	case call.Stored != nil && call.Stored[0].Index == parts.CarrierIndex:
		c.queue(head.number, nil, Unknown(errUnnamed))
	case h.parse != nil && call.Stored == nil && (c.isOrdered || !isLost):
		call.IsPassed = isLost && head.number < c.lastStored
		c.beginInOrder(h, call, attempt{head, math.MaxInt64, a.isEarly}, request)
	default:
		request = slices.Clone(request)
		c.running.Add(1)
		c.tasks.Go(func() {
			defer c.running.Done()
			answer, err := c.serve(h, call, request, isLost || head.kind == PutAgain)
			c.answer(a, answer, err)
		})
	}
	return nil
}

// serve carries out a call in a goroutine of its own. isLost is set if another log may have its records.
func (c *connection) serve(h handler, call *Call, request []byte, isLost bool) (Value, error) {
	if err := c.awaitStored(call.Stored); err != nil {
		return nil, err
	}
	answer, err := h.serve(c.ctx, call, request)
	if isRefused := err != nil && (!IsPassing(err) || errors.Is(err, replication.ErrTooFew)); isRefused && isLost {
		err = cmp.Or(c.awaitPrevailing(), err)
	}
	return answer, err
}

// awaitPrevailing waits until the slaves have confirmed this log. Until then, the log of an earlier master may still
// replace it, and bring back a call that this master has refused.
func (c *connection) awaitPrevailing() error {
	for !c.hasPrevailed.Load() {
		switch err := c.server.store.Sync(c.ctx); {
		case err == nil, errors.Is(err, warmlog.ErrNoSpace):
			c.hasPrevailed.Store(true)
		case !errors.Is(err, replication.ErrTooFew):
			return err
		case !wake.Pause(c.ctx, maxPause/4):
			return context.Cause(c.ctx)
		}
	}
	return nil
}

// beginInOrder starts a call without a goroutine. After a refusal, the next ordered call waits for the reason: if the
// refused call will be sent again, none may pass it.
func (c *connection) beginInOrder(h handler, call *Call, a attempt, request []byte) {
	o := &order{number: a.number}
	begin, err := h.parse(request, o)
	isBehind := o.isBehind || c.halts.cause(o) != nil
	if err == nil && isBehind && !call.IsPassed { // a passed call writes nothing, and may have had another answer
		err = errBehind
	}
	if err != nil {
		c.answer(a, nil, c.halt(o, err))
		return
	}
	var answered chan struct{}
	if c.isOrdered {
		answered = make(chan struct{})
	}
	accepted := begin(c.ctx, call, func(answer Value, err error) {
		if isBehind && errors.Is(err, parts.ErrPassed) {
			err = errBehind
		}
		c.answer(a, answer, c.halt(o, err))
		if answered != nil {
			close(answered)
		}
	})
	if !accepted && c.isOrdered {
		select {
		case <-answered:
		case <-c.ctx.Done():
		}
	}
}

// halt makes the calls behind a refused one fail, if they would leave a gap. It returns the error for the caller.
func (c *connection) halt(o *order, err error) error {
	// If a later call for its queue is stored, the master that has refused this one has found a conflict.
	hasGoneOn := func(q consumequeue.Named) bool { return c.lastStoredIn[q] > o.number }
	if err == nil || !o.isAsync || !wouldLeaveGap(err) || slices.ContainsFunc(o.queues, hasGoneOn) {
		return err
	}
	c.halts.add(o, errBehind)
	return fmt.Errorf("%w; %w", err, errHalts)
}

// awaitStored waits until the records of an earlier attempt are as safe as an append.
func (c *connection) awaitStored(records []parts.CallRecord) error {
	if len(records) == 0 {
		return nil
	}
	last := records[len(records)-1]
	return AwaitConfirmed(c.ctx, c.server.store, last.PhysicalOffset+int64(last.Size))
}

// AwaitConfirmed waits until the log of a master is as safe as an append up to a physical offset, however long its
// slaves take.
func AwaitConfirmed(ctx context.Context, store *warmlog.Store, end int64) error {
	for {
		err := parts.Of(store).AwaitHeld(ctx, end)
		if !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
			return err
		}
	}
}

// answer sends the result of a call, or ends the connection so that the caller repeats it.
func (c *connection) answer(a attempt, answer Value, err error) {
	switch {
	case err == nil, !IsPassing(err) && !a.isEarly && c.ctx.Err() == nil:
		c.queue(a.number, answer, err)
	case errors.Is(err, replication.ErrTooFew) && !c.isOrdered && c.hasWrittenNothing(a):
		c.queue(a.number, nil, err)
	default:
		c.end(err)
	}
}

// hasWrittenNothing reports whether the log lacks the records of a call.
func (c *connection) hasWrittenNothing(a attempt) bool {
	if a.from == math.MaxInt64 || !a.kind.isTraced() {
		return true
	}
	found, err := parts.Of(c.server.store).FindCalls(c.ctx, c.session, a.from)
	return err == nil && found[a.number] == nil && c.stored[a.number] == nil
}

// queue adds an answer for the sender.
func (c *connection) queue(number uint64, answer Value, err error) {
	if err != nil {
		answer = remoteErrorOf(err)
	}
	c.mu.Lock()
	c.head = answerHead{number, c.server.visible(), err != nil}
	c.answers = appendFrame(c.answers, &c.head, nil, answer)
	c.mu.Unlock()
	select {
	case c.queued <- struct{}{}:
	default:
	}
}

// send writes the answers, and at last the reason for the end of the connection.
func (c *connection) send(stream io.WriteCloser) {
	defer stream.Close()
	var report <-chan time.Time // nil until the first answer has shown that the master is ready
	ticker := time.NewTicker(reportInterval)
	defer ticker.Stop()
	var b []byte
	for isLast := false; !isLast; report = ticker.C {
		select {
		case <-c.queued:
			runtime.Gosched() // the other answers of the same sync then share the write
		case <-report:
			c.queue(0, nil, nil)
		case <-c.ctx.Done():
			c.queue(0, nil, context.Cause(c.ctx))
			isLast = true
		}
		c.mu.Lock()
		b, c.answers = c.answers, recycled(b)
		c.mu.Unlock()
		if len(b) == 0 {
			continue
		}
		if _, err := stream.Write(b); err != nil {
			c.end(err)
			return
		}
	}
}
