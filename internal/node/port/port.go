// Package port lets a node and its voter share one TCP port.
//
// The first byte of a connection tells them apart. A voter's client begins with the length of a short frame, and so
// with 0. The greeting of a node or of the tool does not. So callers need not know that the port is shared, and a group
// can move to shared ports node by node. With TLS, the port completes the handshake before it reads that byte.
package port

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/warmlog/warmlog/internal/base/dialer"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/node/secret"
	"github.com/warmlog/warmlog/replication"
)

const (
	// maxNewcomers limits the connections that have sent no byte yet. The oldest is closed for a new one, so that
	// silent clients cannot keep nodes out.
	maxNewcomers = 128
	// firstByteTime is how long such a connection may take.
	firstByteTime = 5 * time.Second
)

// Port is a listening port. Its two halves are networks whose Listen returns their share of its connections.
type Port struct {
	Voter, Node *Half

	listener net.Listener
	tls      *tls.Config
	ctx      context.Context
	stop     context.CancelFunc
	running  sync.WaitGroup

	mu        sync.Mutex
	newcomers []net.Conn // guarded by mu
}

// Listen opens a port. A nil network is TCP. config must be that of the voter and the node, and may be nil.
func Listen(network replication.Network, address string, config *tls.Config) (*Port, error) {
	listen, dial := listenTCP, dialer.TCP
	if network != nil {
		listen, dial = network.Listen, network.Dial
	}
	listener, err := listen(address)
	if err != nil {
		return nil, err
	}
	p := &Port{listener: listener, tls: config}
	p.Voter, p.Node = &Half{address: listener.Addr(), dial: dial}, &Half{address: listener.Addr(), dial: dial}
	p.ctx, p.stop = context.WithCancel(context.Background())
	p.running.Go(p.accept)
	return p, nil
}

func listenTCP(address string) (net.Listener, error) { return net.Listen("tcp", address) }

// Close closes the port. Close the node and the voter first.
func (p *Port) Close() error {
	p.stop()
	err := p.listener.Close()
	p.running.Wait()
	return err
}

func (p *Port) accept() {
	for {
		conn, err := p.listener.Accept()
		if errors.Is(err, net.ErrClosed) || err != nil && p.ctx.Err() != nil {
			return
		}
		if err != nil { // no file descriptor is left, or the client has closed the connection
			wake.Pause(p.ctx, 50*time.Millisecond)
			continue
		}
		p.mu.Lock()
		if p.newcomers = append(p.newcomers, conn); len(p.newcomers) > maxNewcomers {
			_ = p.newcomers[0].Close() // its goroutine returns
			p.newcomers = slices.Delete(p.newcomers, 0, 1)
		}
		p.mu.Unlock()
		p.running.Go(func() { p.route(conn) })
	}
}

// route passes a connection to the voter or the node.
func (p *Port) route(plain net.Conn) {
	stop := context.AfterFunc(p.ctx, func() { _ = plain.Close() })
	_ = plain.SetDeadline(time.Now().Add(firstByteTime)) // the read shows a failure
	conn, isOfVoter := p.peek(plain)
	_ = plain.SetDeadline(time.Time{}) // the next read shows a failure
	p.mu.Lock()
	p.newcomers = slices.DeleteFunc(p.newcomers, func(c net.Conn) bool { return c == plain })
	p.mu.Unlock()
	half := p.Node
	if isOfVoter {
		half = p.Voter
	}
	if !stop() || !half.pass(conn) {
		_ = plain.Close()
	}
}

// peek reads the first byte, and returns a connection that has it again. After an error the node gets the connection,
// meets the same error, and reports it.
func (p *Port) peek(conn net.Conn) (_ net.Conn, isOfVoter bool) {
	first := make([]byte, 1)
	if p.tls == nil {
		n, _ := conn.Read(first)
		return &plainConn{conn, unread{first[:n]}}, n == 1 && first[0] == 0
	}
	secure := secret.ServerTLS(conn, p.tls)
	n, _ := secure.Read(first)
	return &secureConn{secure, unread{first[:n]}}, n == 1 && first[0] == 0
}

// unread are the bytes that the port has read of a connection.
type unread struct{ bytes []byte }

func (u *unread) readThen(rest io.Reader, b []byte) (int, error) {
	if len(u.bytes) == 0 {
		return rest.Read(b)
	}
	n := copy(b, u.bytes)
	u.bytes = u.bytes[n:]
	return n, nil
}

type plainConn struct {
	net.Conn
	unread
}

func (c *plainConn) Read(b []byte) (int, error) { return c.readThen(c.Conn, b) }

// NetConn returns the accepted connection, for package exposure.
func (c *plainConn) NetConn() net.Conn { return c.Conn }

type secureConn struct {
	secret.TLSConn
	unread
}

func (c *secureConn) Read(b []byte) (int, error) { return c.readThen(c.TLSConn, b) }
