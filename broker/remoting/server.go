package remoting

import (
	"cmp"
	"container/list"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/base/dialer"
	"github.com/warmlog/warmlog/internal/base/logqueue"
	"github.com/warmlog/warmlog/internal/node/exposure"
)

// Server accepts and serves connections.
type Server struct {
	o        Options
	counters counters
	endLog   func()

	mu        sync.Mutex
	conns     map[*Conn]*list.Element // each with the place that it has or had in newcomers; guarded by mu
	newcomers list.List               // of *Conn, the oldest first; guarded by mu
	listeners map[net.Listener]bool   // guarded by mu
	closed    bool                    // guarded by mu
	done      sync.WaitGroup
}

type counters struct{ refused, invalidFrames, overMemory, plain, otherAccounts atomic.Int64 }

// Counters count the connections of a server since it was created.
type Counters struct {
	Open    int64 // now
	Refused int64 // because of Options.MaxConns, or the limit of file descriptors; also displaced ones
	Broken  int64 // closed because of an invalid frame or TLS handshake
	Full    int64 // closed because of Options.MaxMemory
}

// NewServer returns a server without a listener: see [Server.Serve].
func NewServer(o Options) *Server {
	s := &Server{o: o.withDefaults(), conns: map[*Conn]*list.Element{}, listeners: map[net.Listener]bool{}}
	s.o.Logger, s.endLog = logqueue.Open(o.Logger)
	return s
}

// Counters returns the current counts.
func (s *Server) Counters() Counters {
	s.mu.Lock()
	defer s.mu.Unlock()
	return Counters{int64(len(s.conns)), s.counters.refused.Load(), s.counters.invalidFrames.Load(), s.counters.overMemory.Load()}
}

// RefusedPlain returns the number of connections that were closed because of Options.RequireTLS.
func (s *Server) RefusedPlain() int64 { return s.counters.plain.Load() }

// Serve serves the connections of a listener until the listener or the server is closed. A server may have several
// listeners.
func (s *Server) Serve(l net.Listener) error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		l.Close()
		return ErrClosed
	}
	s.listeners[l] = true
	s.mu.Unlock()
	for {
		conn, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return nil
		}
		if err != nil { // no file descriptor is free, or the peer has left
			s.o.Logger.Warn("accepting a connection failed", "error", err)
			time.Sleep(20 * time.Millisecond)
			continue
		}
		var refusal error
		if refused, ok := conn.(*exposure.Refused); ok {
			conn, refusal = refused.Conn, refused.Cause
		}
		conn, ok := s.leaveReserve(conn)
		c := newConn(conn, &s.o)
		c.isNewcomer, c.refusal = true, refusal
		if !ok || !s.register(c) {
			if !s.isClosed() { // Accept may return a connection during Close
				s.countRejected(&s.counters.refused, "too many connections: new ones are refused", conn, nil)
			}
			conn.Close()
			continue
		}
		go func() {
			defer s.done.Done()
			err := c.serve(s)
			s.unregister(c)
			s.reportEnd(conn, err)
		}()
	}
}

// reportEnd counts and logs the reason why a connection has ended.
func (s *Server) reportEnd(conn net.Conn, err error) {
	switch {
	case errors.Is(err, ErrFrame):
		s.countRejected(&s.counters.invalidFrames, "connection closed because of an invalid frame", conn, err)
	case errors.Is(err, ErrFull):
		s.countRejected(&s.counters.overMemory, "connection closed because of its use of memory", conn, err)
	case errors.Is(err, ErrPlain):
		s.countRejected(&s.counters.plain, "connection without TLS refused", conn, err)
	case errors.Is(err, exposure.ErrAccount) && !errors.Is(err, exposure.ErrLeft):
		s.countRejected(&s.counters.otherAccounts, "connection of another account refused", conn, err)
	case !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed):
		s.o.Logger.Debug("connection ended", "address", conn.RemoteAddr(), "error", err)
	}
}

// countRejected counts a refused or closed connection. To keep the log short, it logs the first, second, fourth, eighth
// …
func (s *Server) countRejected(counter *atomic.Int64, event string, conn net.Conn, err error) {
	if n := counter.Add(1); n&(n-1) == 0 {
		s.o.Logger.Warn(event, "address", conn.RemoteAddr(), "count", n, "error", err)
	}
}

func (s *Server) isClosed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.closed
}

// register adds a newcomer, if necessary in the place of another one.
func (s *Server) register(c *Conn) bool {
	if s.Counters().Open >= int64(s.o.MaxConns) {
		s.displaceNewcomer()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || len(s.conns) >= s.o.MaxConns {
		return false
	}
	s.conns[c] = s.newcomers.PushBack(c)
	s.done.Add(1)
	return true
}

func (s *Server) unregister(c *Conn) {
	s.settle(c)
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
}

// Flush returns when the answers that were given before are written, or when ctx ends. [Server.Close] drops unwritten
// answers.
func (s *Server) Flush(ctx context.Context) {
	s.mu.Lock()
	written := make(chan struct{}, len(s.conns))
	for c := range s.conns {
		go func() { // ends with the connection at the latest
			c.flush()
			written <- struct{}{}
		}()
	}
	s.mu.Unlock()
	for range cap(written) {
		select {
		case <-written:
		case <-ctx.Done():
			return
		}
	}
}

// Close closes all listeners and connections. It returns after the last handler has returned.
func (s *Server) Close() {
	s.mu.Lock()
	s.closed = true
	for l := range s.listeners {
		l.Close()
	}
	for c := range s.conns {
		c.Close()
	}
	s.mu.Unlock()
	s.done.Wait()
	s.endLog()
}

// Dial connects to a server. Options.Handler handles the requests of the server.
func Dial(ctx context.Context, address string, o Options) (*Conn, error) {
	conn, err := dialer.TCP(ctx, address)
	if err != nil {
		return nil, err
	}
	o.MaxFrame = cmp.Or(o.MaxFrame, maxClientFrame)
	o = o.withDefaults()
	c := newConn(conn, &o)
	if o.TLS != nil {
		secure := tls.Client(conn, o.TLS)
		if err := secure.HandshakeContext(ctx); err != nil {
			conn.Close()
			return nil, err
		}
		c.in.r, c.writer = secure, secure
	}
	var endLog func()
	o.Logger, endLog = logqueue.Open(o.Logger)
	go func() {
		defer endLog()
		c.serveAsClient()
	}()
	return c, nil
}
