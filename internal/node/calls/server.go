package calls

import (
	"context"
	"fmt"
	"io"
	"sync"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/work"
)

// Call is a call at the master.
type Call struct {
	// ID must be given to the one write that makes a traced call take effect.
	ID work.Call
	// IsRepeated is set if a master may have carried out the call before.
	IsRepeated bool
	// Stored are the confirmed records that an earlier attempt has written. If there are any, the handler must only
	// make its answer from them.
	Stored []parts.CallRecord
	// IsPassed is set if an earlier attempt of an ordered call has written nothing, and the log has a later call. The
	// handler must find the answer again without a write: see [parts.SetCall].
	IsPassed bool
}

// handler carries out the calls of one kind.
type handler struct {
	serve func(ctx context.Context, c *Call, request []byte) (Value, error)
	// parse is nil, or takes the place of serve for a call without stored records: see [HandleInOrder]. It decodes the
	// request, and the order that may follow it.
	parse func(request []byte, o *order) (beginFunc, error)
}

// beginFunc begins a decoded call.
type beginFunc func(ctx context.Context, c *Call, done func(Value, error)) (accepted bool)

// Server carries out the calls of all nodes while its node is the master.
type Server struct {
	store *warmlog.Store
	// ready waits until the node accepts calls as the master. prepare is called before each call.
	ready   func(context.Context) error
	prepare func(Kind) error

	mu       sync.Mutex
	handlers map[Kind]handler       // guarded by mu
	sessions map[uint64]*connection // the last one of each, until it has ended; guarded by mu
}

// NewServer returns a server that handles only the kind Barrier. ready waits until the node accepts calls as the
// master. prepare is called before each call, and may add its handler.
func NewServer(store *warmlog.Store, ready func(context.Context) error, prepare func(Kind) error) *Server {
	s := &Server{store: store, ready: ready, prepare: prepare, sessions: map[uint64]*connection{}}
	s.handlers = map[Kind]handler{Barrier: {serve: func(ctx context.Context, _ *Call, _ []byte) (Value, error) {
		err := store.Sync(ctx)
		return new(s.visible()), err
	}}}
	return s
}

// request is the pointer to a request of the type R.
type request[R any] interface {
	*R
	Value
}

// Handle sets the function for the calls of a kind. Each runs in a goroutine of its own, and must end with its context.
// Its answer may be nil.
func Handle[R any, P request[R]](s *Server, kind Kind, serve func(context.Context, *Call, P) (Value, error)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.handlers[kind] = handler{serve: func(ctx context.Context, c *Call, encoded []byte) (Value, error) {
		r := P(new(R))
		if _, err := decode(encoded, r); err != nil {
			return nil, err
		}
		return serve(ctx, c, r)
	}}
}

// HandleInOrder adds a function that begins the calls of a kind one after the other. It must not keep the request, and
// calls done once, also if it reports that it has refused the call. The function of [Handle] then gets only the calls
// with stored records.
func HandleInOrder[R any, P request[R]](
	s *Server, kind Kind, begin func(ctx context.Context, c *Call, r P, done func(Value, error)) (accepted bool),
) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.handlers[kind]
	h.parse = func(encoded []byte, o *order) (beginFunc, error) {
		r := P(new(R))
		rest, err := decode(encoded, r)
		if appending, ok := Value(r).(Appending); ok && len(rest) > 0 {
			o.queues = appending.Queues()
			_, err = decode(rest, o)
		}
		return func(ctx context.Context, c *Call, done func(Value, error)) bool { return begin(ctx, c, r, done) }, err
	}
	s.handlers[kind] = h
}

func (s *Server) handlerOf(kind Kind) (handler, error) {
	if err := s.prepare(kind); err != nil {
		return handler{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	h, ok := s.handlers[kind]
	if !ok {
		return h, fmt.Errorf("the master does not know calls of the kind %d: upgrade it", kind)
	}
	return h, nil
}

// visible returns the high watermark. No record that the master writes later lies before it.
func (s *Server) visible() Position {
	p := parts.Of(s.store)
	physical := p.Log.Max()
	return Position{p.Replication.History().Last().Number, physical}
}

// Serve is parts.Callees.Master.
func (s *Server) Serve(ctx context.Context, stream io.ReadWriteCloser) error {
	c := &connection{server: s, ended: make(chan struct{}), queued: make(chan struct{}, 1)}
	c.ctx, c.end = context.WithCancelCause(ctx)
	defer close(c.ended)
	defer c.end(nil)
	defer context.AfterFunc(ctx, func() { _ = stream.Close() })()
	in := newFrames(stream, maxRequest(s.store))
	if _, err := in.next(&c.resumption); err != nil {
		return err
	}
	earlier := s.swapSession(c.session, c)
	defer s.dropSession(c)
	if earlier != nil {
		earlier.end(errReplaced)
		<-earlier.ended
	}
	return c.run(in, stream)
}

// swapSession makes a connection that of its session, and returns the earlier one, or nil.
func (s *Server) swapSession(session uint64, c *connection) (earlier *connection) {
	s.mu.Lock()
	defer s.mu.Unlock()
	earlier, s.sessions[session] = s.sessions[session], c
	return earlier
}

func (s *Server) dropSession(c *connection) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sessions[c.session] == c {
		delete(s.sessions, c.session)
	}
}
