package forward

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/base/wake"
)

// Client is the state of one connection to this broker. The zero value is ready for use.
type Client struct {
	origin    atomic.Pointer[netip.AddrPort] // set if the connection is a tunnel
	heartbeat atomic.Pointer[string]         // id of the client; each heartbeat stores a new pointer
	queued    atomic.Bool                    // a goroutine serves the queue; changed with mu held

	mu       sync.Mutex
	incoming []write // not taken by that goroutine yet; guarded by mu
	closed   bool    // the connection has ended; guarded by mu

	tunnel *tunnel // nil: none. It belongs to that goroutine, and is guarded by mu while there is none.
}

// write is a queued request.
type write struct {
	*remoting.Request
	arrived time.Time
}

const (
	// retryPause is the time between two attempts to find a master.
	retryPause = 10 * time.Millisecond
	// A tunnel carries this many unanswered writes, and stops at this many bytes of their bodies.
	maxWrites = 1024
	maxBytes  = 1 << 20
)

// Origin returns the address of the real client, if the connection is a tunnel.
func (c *Client) Origin() (address netip.AddrPort, isTunnel bool) {
	if origin := c.origin.Load(); origin != nil {
		return *origin, true
	}
	return address, false
}

// ShareOrigin makes c a tunnel, if the state of its connection at another forwarder is one.
func (c *Client) ShareOrigin(other *Client) { c.origin.Store(other.origin.Load()) }

// NoteHeartbeat records a heartbeat of the client. The master learns its producer groups with the next write.
func (c *Client) NoteHeartbeat(id string) { c.heartbeat.Store(&id) }

// Close closes the tunnel of a connection that has ended. Queued writes are forwarded first, because a producer may
// disconnect right after a one-way send.
func (c *Client) Close() {
	c.mu.Lock()
	c.closed = true
	var idle *tunnel
	if !c.queued.Load() {
		idle, c.tunnel = c.tunnel, nil
	}
	c.mu.Unlock()
	idle.close()
}

// enqueue appends a copy of a request to the queue, and starts the goroutine that serves it.
func (c *Client) enqueue(f *Forwarder, r *remoting.Request) {
	if kept := r.Keep(); kept != nil {
		c.add(f, write{kept, time.Now()})
	}
}

// add is enqueue for a request that is a copy.
func (c *Client) add(f *Forwarder, w write) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.incoming = append(c.incoming, w)
	if !c.queued.Swap(true) {
		f.queues.Add(1)
		f.done.Go(func() { c.serve(f) })
	}
}

// serve serves the queue until it is empty.
func (c *Client) serve(f *Forwarder) {
	defer f.queues.Add(-1)
	for queue := c.collect(nil); len(queue) > 0; queue = c.collect(queue) {
		rest := c.advance(f, queue)
		clear(queue[:len(queue)-len(rest)]) // answered requests no longer count as memory
		queue = rest
	}
}

// collect appends the incoming writes to a queue. If the result is empty, the caller must stop serving.
func (c *Client) collect(queue []write) []write {
	c.mu.Lock()
	queue = append(queue, c.incoming...)
	c.incoming = nil
	c.queued.Store(len(queue) > 0)
	closed := c.closed
	c.mu.Unlock()
	if closed && len(queue) == 0 {
		c.Close()
	}
	return queue
}

// advance makes one attempt with the first writes of a queue, and returns the end of the queue that is unanswered.
func (c *Client) advance(f *Forwarder, queue []write) []write {
	switch first := queue[0]; {
	case f.ctx.Err() != nil:
		f.giveUp(first.Request, errStopping)
		return queue[1:]
	case f.runIf(first.Request, f.isLocal):
		return queue[1:]
	}
	master := f.o.Master()
	queue, reason := c.forward(f, master, queue)
	if reason == nil {
		return queue
	}
	if !errors.Is(reason, errNoMaster) && !errors.Is(reason, errNotAccepting) {
		f.outage.report(master, reason)
	}
	isLong := f.outage.fail(time.Now()) >= f.o.Hold
	for len(queue) > 0 && (isLong || time.Since(queue[0].arrived) >= f.o.Hold) {
		f.giveUp(queue[0].Request, reason)
		queue = queue[1:]
	}
	if len(queue) > 0 {
		wake.Pause(f.ctx, retryPause)
	}
	return queue
}

// forward sends the first writes of a queue to the master, and relays the answers. It returns the end of the queue that
// is unanswered, and an error if the first of these writes has found no master.
func (c *Client) forward(f *Forwarder, master Master, queue []write) ([]write, error) {
	if master == (Master{}) {
		return queue, errNoMaster
	}
	if first := queue[0]; !first.IsOneWay() && time.Since(first.arrived) >= f.o.Timeout-f.o.Hold/3 {
		f.giveUp(first.Request, errLate) // a refusal is better than an answer that comes too late
		return queue[1:], nil
	}
	ctx, cancel := f.watch(master)
	defer cancel()
	if err := c.connect(ctx, f, master, queue[0].Conn()); err != nil {
		return queue, fmt.Errorf("forward to the master at %s: %w", master.Address, err)
	}
	calls, err := c.tunnel.send(queue)
	if len(calls) == 0 && errors.Is(err, remoting.ErrFrame) { // no master would accept it
		answer := &remoting.Command{}
		protocol.SetError(answer, fmt.Errorf("forward to the master: %w", err))
		_ = queue[0].Ticket().Answer(answer) // fails if the client has left
		return queue[1:], nil
	}
	if len(calls) == 0 {
		return queue, fmt.Errorf("forward to the master at %s: %w", master.Address, remoting.ErrClosed)
	}
	var notRun []write
	for i, call := range calls {
		if f.isPoll(queue[i].Request) {
			c.relayPoll(f, master, queue[i], call)
		} else if c.tunnel.accepts && isReply(queue[i]) {
			f.relayLater(master, queue[i], call)
		} else if !c.relay(ctx, f, queue[i], call) {
			notRun = append(notRun, queue[i])
		}
	}
	rest := queue[len(calls)-len(notRun):]
	copy(rest, notRun)
	if c.tunnel.accepts = len(notRun) == 0; !c.tunnel.accepts {
		return rest, errNotAccepting
	}
	return rest, nil
}

// relay passes the master's answer to the client. It returns false instead if the master has not run the write.
func (c *Client) relay(ctx context.Context, f *Forwarder, w write, call *remoting.Call) (answered bool) {
	since := w.arrived
	if w.IsOneWay() { // no client waits for it
		since = time.Now()
	}
	ctx, cancel := context.WithDeadline(ctx, since.Add(f.o.Timeout))
	defer cancel()
	answer, err := call.Wait(ctx)
	switch {
	case err != nil:
		c.tunnel.close() // so that unread writes do not pile up in it
		answer = noAnswer(c.tunnel.master, err)
		f.outage.report(c.tunnel.master, errors.New(answer.Remark))
	case isNotRun(answer):
		return false
	default:
		f.outage.end()
	}
	_ = w.Ticket().Answer(answer) // fails if the client has left
	return true
}

func isReply(w write) bool {
	return w.Code == remoting.SendReplyMessage || w.Code == remoting.SendReplyMessageV2
}

// relayLater passes the answer to a reply to the client. That answer waits for a producer, which may be stalled, so the
// client's next writes must not wait for it.
func (f *Forwarder) relayLater(master Master, w write, call *remoting.Call) {
	f.queues.Add(1)
	f.done.Go(func() {
		defer f.queues.Add(-1)
		ctx, cancel := context.WithTimeout(f.ctx, f.o.Timeout)
		defer cancel()
		switch answer, err := call.Wait(ctx); {
		case err != nil:
			_ = w.Ticket().Answer(noAnswer(master, err)) // fails if the client has left
		case isNotRun(answer):
			f.giveUp(w.Request, errNotAccepting)
		default:
			f.outage.end()
			_ = w.Ticket().Answer(answer) // likewise
		}
	})
}

func noAnswer(master Master, err error) *remoting.Command {
	remark := fmt.Sprintf("the master at %s has not answered, and may have stored the message: %v", master.Address, err)
	return &remoting.Command{Code: remoting.SystemError, Remark: remark}
}

func isNotRun(answer *remoting.Command) bool {
	return slices.Contains(answer.Fields, remoting.Field{Name: fieldNotRun, Value: "true"})
}

// connect makes sure that the client has a tunnel to a master, and that the master knows its last heartbeat.
func (c *Client) connect(ctx context.Context, f *Forwarder, master Master, client *remoting.Conn) (err error) {
	heartbeat := c.heartbeat.Load()
	if c.tunnel.leadsTo(master) && c.tunnel.heartbeat == heartbeat {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, f.o.Hold/2)
	defer cancel()
	if !c.tunnel.leadsTo(master) {
		c.tunnel.close()
		if c.tunnel, err = f.dial(ctx, master, client); err != nil {
			return err
		}
	}
	if err := f.greet(ctx, c.tunnel, client, heartbeat); err != nil {
		c.tunnel.close()
		return err
	}
	return nil
}
