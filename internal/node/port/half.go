package port

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
)

// Half is the replication.Network of the voter or of the node. While that does not listen, its connections are closed.
type Half struct {
	address  net.Addr
	dial     func(context.Context, string) (net.Conn, error)
	listener atomic.Pointer[listener]
}

// Dial implements replication.Network.
func (h *Half) Dial(ctx context.Context, address string) (net.Conn, error) {
	return h.dial(ctx, address)
}

// Listen implements replication.Network. It ignores the address, which is that of the port.
func (h *Half) Listen(string) (net.Listener, error) {
	l := &listener{address: h.address, conns: make(chan net.Conn), closed: make(chan struct{})}
	h.listener.Store(l)
	return l, nil
}

// pass waits until the listener has accepted a connection, and reports whether it has.
func (h *Half) pass(conn net.Conn) bool {
	l := h.listener.Load()
	if l == nil {
		return false
	}
	select {
	case l.conns <- conn:
		return true
	case <-l.closed:
		return false
	}
}

type listener struct {
	address net.Addr
	conns   chan net.Conn
	closed  chan struct{}
	closing sync.Once
}

func (l *listener) Addr() net.Addr { return l.address }

func (l *listener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.closing.Do(func() { close(l.closed) })
	return nil
}
