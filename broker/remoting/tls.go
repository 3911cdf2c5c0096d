package remoting

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/warmlog/warmlog/internal/node/certs"
)

const (
	// tlsHandshake is the first byte that a TLS client sends. A frame with this byte would have at least 352 MiB.
	tlsHandshake = 0x16
	// handshakeCopies is the memory of a received byte of a handshake: crypto/tls has it in two buffers that double.
	handshakeCopies = 4
)

// detectTLS completes the handshake if the first byte of an accepted connection begins one, and waits for the next
// byte. A plain connection is not wrapped: a Body needs the socket itself to be written without a copy.
func (c *Conn) detectTLS() error {
	if c.in.buf[0] != tlsHandshake {
		if c.o.RequireTLS {
			return c.refuse(ErrPlain)
		}
		return nil
	}
	config := certs.Current(c.o.TLS)
	if config == nil {
		config = &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return selfSigned() }}
	}
	socket := &handshakeConn{Conn: c.conn, first: c.in.buf[:c.in.to], owner: c}
	secure := tls.Server(socket, config)
	c.in.free()
	c.in.r, c.writer = secure, secure
	err := secure.Handshake()
	socket.end()
	switch {
	case err == nil:
		return c.awaitFirstByte()
	case isClosedByAnEnd(err):
		return err
	}
	return fmt.Errorf("%w: TLS handshake: %w", ErrFrame, err)
}

// isClosedByAnEnd reports whether an error only shows that this server or its client has closed the connection, as both
// do when they stop.
func isClosedByAnEnd(err error) bool {
	byServer := errors.Is(err, net.ErrClosed) || errors.Is(err, ErrClosed) || errors.Is(err, errDisplaced)
	return byServer || errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// ErrPlain means that a connection was closed because of [Options].RequireTLS. Its text is the remark of the refusal.
var ErrPlain = errors.New("this server requires TLS (--require-tls): enable TLS in the client")

// TLS returns the state of the connection's TLS session. ok is false for a plain connection.
func (c *Conn) TLS() (state tls.ConnectionState, ok bool) {
	if secure, ok := c.writer.(*tls.Conn); ok {
		return secure.ConnectionState(), true
	}
	return state, false
}

// handshakeConn is a connection whose first bytes are read a second time. It counts the memory of the handshake as its
// bytes arrive, so that an ordinary one stays within uncountedMemory.
type handshakeConn struct {
	net.Conn
	first   []byte
	owner   *Conn // nil after the handshake
	counted int
}

func (c *handshakeConn) Read(b []byte) (n int, err error) {
	if len(c.first) == 0 {
		c.first = nil // frees the buffer
		n, err = c.Conn.Read(b)
	} else {
		n = copy(b, c.first)
		c.first = c.first[n:]
	}
	if c.owner == nil {
		return n, err
	}
	if err := c.owner.addMemory(handshakeCopies * n); err != nil {
		return 0, err
	}
	c.counted += handshakeCopies * n
	return n, err
}

// Write begins a new step of the handshake, so that the time of a busy server does not count for its client.
func (c *handshakeConn) Write(b []byte) (int, error) {
	if c.owner != nil {
		if err := c.owner.beginStep(); err != nil {
			return 0, err
		}
	}
	return c.Conn.Write(b)
}

// end frees the memory of the handshake.
func (c *handshakeConn) end() {
	_ = c.owner.addMemory(-c.counted) // fails only for positive values
	c.owner = nil
}

// selfSigned returns the certificate of servers without Options.TLS.
var selfSigned = sync.OnceValues(func() (*tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "warmlog"}, NotBefore: now.AddDate(0, 0, -1), NotAfter: now.AddDate(10, 0, 0)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
})
