package remoting

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/base/tasks"
)

// ErrClosed means that the connection has ended.
var ErrClosed = errors.New("connection closed")

// Conn is a connection on which both ends may send requests. All methods may be called concurrently.
//
// The goroutine that reads and calls the handler never writes. Otherwise two ends that send much to each other could
// block each other. A goroutine that writes exists only while there is something to write.
type Conn struct {
	conn       net.Conn
	writer     io.Writer // conn, or TLS on top of it; set before the first request
	o          *Options
	in         reader
	done       chan struct{} // closed when err is set
	opaque     atomic.Int32
	isAccepted bool  // by a server; set before the first request
	refusal    error // the answer to the first request of a client that is not served; usually nil
	// Value is free for the handler, which may store its data about the peer there.
	Value any

	writeMu sync.Mutex // held while a goroutine writes to conn; taken before mu
	// writingSince is the time after processStart since which the frames of the running write wait, in ns; 0: none.
	writingSince atomic.Int64
	calling      atomic.Int64  // bytes of the unanswered requests of TryCall
	progress     atomic.Uint32 // changes when a write begins, or the peer has read a part of it
	reserved     atomic.Int64  // bytes of answerRoom
	waiters      atomic.Int32  // requests that wait for such bytes

	mu            sync.Mutex
	changed       sync.Cond // signals changes of unanswered, unsentAnswers and err; uses mu
	chunks        [][]byte  // frames to write before those in out; guarded by mu
	chunked       int       // capacity of the chunks, in bytes; guarded by mu
	out           []byte    // frames to write; guarded by mu
	spare         []byte    // an empty buffer that replaces out during a write; guarded by mu
	unsentAnswers int       // bytes of answers in chunks and out; guarded by mu
	unsentRoom    int64     // bytes of reserved that belong to these answers; guarded by mu
	isNewcomer    bool      // guarded by mu
	flushing      bool      // a goroutine is about to write out; guarded by mu
	batching      bool      // more requests are being handled, and out is written after them; guarded by mu
	unanswered    int       // requests; guarded by mu
	bodies        int       // bytes of their bodies; guarded by mu
	kept          int       // bytes that they have got from Ticket.AwaitMemory without a loan; guarded by mu
	memory        int       // bytes of the input buffer, unanswered requests, and unsent frames; guarded by mu
	err           error     // why the connection has ended; guarded by mu

	callMu sync.Mutex
	calls  map[int32]*Call // waiting calls, by opaque; nil: closed. Guarded by callMu

	tasks tasks.Queue // see Go
}

// Go is like the statement "go run()", for a handler that answers later. The functions of a connection and its writes
// start in order, on goroutines that are reused. So the answers that are ready at the same time share one write. A
// function that blocks delays no other one.
func (c *Conn) Go(run func()) { c.tasks.Go(run) }

func newConn(conn net.Conn, o *Options) *Conn {
	c := &Conn{conn: conn, writer: conn, o: o, done: make(chan struct{}), calls: map[int32]*Call{}}
	c.in = reader{r: conn, max: o.MaxFrame, addMemory: c.addMemory, lender: &frameLoan{conn: c}}
	c.changed.L = &c.mu
	return c
}

// RemoteAddr returns the address of the peer.
func (c *Conn) RemoteAddr() net.Addr { return c.conn.RemoteAddr() }

// LocalAddr returns the local address.
func (c *Conn) LocalAddr() net.Addr { return c.conn.LocalAddr() }

// Done returns a channel that is closed when the connection has ended.
func (c *Conn) Done() <-chan struct{} { return c.done }

// Close ends the connection. Waiting calls return [ErrClosed].
func (c *Conn) Close() error {
	c.closeWith(ErrClosed)
	return nil
}

// serve reads until the connection ends, and returns the reason. s is nil at a client.
func (c *Conn) serve(s *Server) (err error) {
	if s != nil {
		c.isAccepted = true
		err = c.awaitFirstFrame()
		s.settle(c)
	}
	if err == nil {
		err = c.readRequests()
	}
	if first := c.closeWith(ErrClosed); errors.Is(first, ErrFull) {
		err = first
	}
	c.in.free()
	c.callMu.Lock()
	for _, call := range c.calls {
		close(call.answer)
	}
	c.calls = nil
	c.callMu.Unlock()
	c.o.Closed(c)
	return err
}

func (c *Conn) readRequests() error {
	r := Request{conn: c}
	for {
		if len(c.in.buf) > maxIdleBuffer { // otherwise a connection that waits would keep its last frame, uncounted
			r.Command = Command{}
		}
		if !c.in.hasFrame() {
			c.flushAnswers()
			if err := c.conn.SetReadDeadline(time.Now().Add(c.o.Idle)); err != nil {
				return err
			}
		}
		b, err := c.in.next()
		if err != nil {
			return err
		}
		if reason := c.decode(b, &r.Command); reason != nil {
			if err := c.refuseFrame(b, reason); err != nil {
				return err
			}
			continue
		}
		if r.IsAnswer() {
			c.deliverAnswer(&r.Command)
			continue
		}
		if r.pending, err = c.admit(len(b)-len(r.Body)+fieldBytes*len(r.Fields), len(r.Body)); err != nil {
			return err
		}
		r.ticketTaken = false
		c.o.Handler(&r)
		if r.IsOneWay() && !r.ticketTaken {
			_ = r.Ticket().Answer(nil) // ends the request
		}
	}
}

// Call sends a request and returns the answer. It chooses the command's opaque.
func (c *Conn) Call(ctx context.Context, cmd *Command) (*Command, error) {
	call, err := c.Start(cmd)
	if err != nil {
		return nil, err
	}
	return call.Wait(ctx)
}

const (
	// stallTime is the time after which RocketMQ's clients give up most requests.
	stallTime = 3 * time.Second
	// callBytes is the approximate memory of a caller that waits, besides the body of its request.
	callBytes = 16 << 10
)

// processStart is the origin of times by the monotonic clock.
var processStart = time.Now()

// TryCall is [Conn.Call] on behalf of another peer, which must not suffer if this one is stalled. It returns [ErrSlow]
// at once if a frame has been unread for 3 s, or if the unanswered calls take an eighth of Options.MaxMemory.
func (c *Conn) TryCall(ctx context.Context, cmd *Command) (*Command, error) {
	if since := c.writingSince.Load(); since != 0 && time.Since(processStart)-time.Duration(since) > stallTime {
		return nil, ErrSlow
	}
	bytes := int64(callBytes + len(cmd.Body))
	defer c.calling.Add(-bytes)
	if others := c.calling.Add(bytes) - bytes; others > c.o.MaxMemory/8 {
		return nil, ErrSlow
	}
	return c.Call(ctx, cmd)
}

// Call is a request that was sent by [Conn.Start].
type Call struct {
	conn    *Conn
	opaque  int32
	answer  chan *Command
	relayed *Ticket // see Relay; otherwise nil
}

// Start is [Conn.Call] without the wait, so that several requests can be sent in a certain order. After an error
// nothing was sent. Otherwise the caller must call [Call.Wait] once.
func (c *Conn) Start(cmd *Command) (*Call, error) { return c.start(*cmd, nil) }

// Relay is [Conn.Start] for a request of another connection, to which the caller passes the answer. A large answer
// first gets its room there: see [Ticket.Reserve]. Until then c is not read, which slows its peer down.
func (c *Conn) Relay(r *Request) (*Call, error) {
	request, ticket := r.Command, r.Ticket()
	request.Encoding = Binary // escapes could make JSON longer than it has arrived
	return c.start(request, &ticket)
}

func (c *Conn) start(request Command, relayed *Ticket) (*Call, error) {
	call := &Call{conn: c, opaque: c.opaque.Add(1), answer: make(chan *Command, 1), relayed: relayed}
	request.Opaque, request.Flag = call.opaque, 0
	c.callMu.Lock()
	if c.calls == nil {
		c.callMu.Unlock()
		return nil, ErrClosed
	}
	c.calls[call.opaque] = call
	c.callMu.Unlock()
	if err := c.send(&request); err != nil {
		call.forget()
		return nil, err
	}
	return call, nil
}

// Wait returns the answer. One that has arrived is returned even if ctx has ended.
func (c *Call) Wait(ctx context.Context) (*Command, error) {
	defer c.forget()
	if len(c.answer) > 0 {
		return <-c.answer, nil
	}
	select {
	case a, ok := <-c.answer:
		if !ok {
			return nil, ErrClosed
		}
		return a, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (c *Call) forget() {
	c.conn.callMu.Lock()
	defer c.conn.callMu.Unlock()
	delete(c.conn.calls, c.opaque)
}

// SendOneWay sends a request that gets no answer. It does not wait: if too much is still unread by the peer, it returns
// [ErrSlow].
func (c *Conn) SendOneWay(cmd *Command) error {
	request := *cmd
	request.Opaque, request.Flag = c.opaque.Add(1), flagOneWay
	return c.send(&request)
}

// deliverAnswer passes a copy of an answer to its call. If the call has returned, the answer is dropped.
func (c *Conn) deliverAnswer(cmd *Command) {
	c.callMu.Lock()
	call := c.calls[cmd.Opaque]
	c.callMu.Unlock()
	if call == nil {
		return
	}
	if call.relayed != nil {
		_ = call.relayed.reserve(c.done, int64(len(cmd.Body)), 0) // fails if one of the connections has ended
	}
	kept := *cmd
	kept.Fields, kept.Body = slices.Clone(cmd.Fields), slices.Clone(cmd.Body)
	select {
	case call.answer <- &kept: // only this goroutine closes the channel
	default: // a second answer
	}
}
