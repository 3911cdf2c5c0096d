package remoting

import (
	"bytes"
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
)

const (
	// tlsHandshake is the first byte that a TLS client sends. A frame with this byte would have at least 352 MiB.
	tlsHandshake = 0x16
	// handshakeBytes is the largest message of a handshake that crypto/tls buffers.
	handshakeBytes = 256 << 10
)

// detectTLS reads the first bytes of an accepted connection, and completes the handshake if they begin one. A plain
// connection is not wrapped: a Body needs the socket itself to be written without a copy.
func (c *Conn) detectTLS() error {
	if err := c.conn.SetDeadline(time.Now().Add(c.o.Idle)); err != nil {
		return err
	}
	if err := c.in.fill(1); err != nil {
		return err
	}
	if c.in.buf[0] != tlsHandshake {
		if c.o.RequireTLS {
			return c.refusePlain()
		}
		return nil
	}
	if err := c.addMemory(handshakeBytes); err != nil {
		return err
	}
	defer func() { _ = c.addMemory(-handshakeBytes) }() // fails only for positive values
	config := c.o.TLS
	if config == nil {
		config = &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return selfSigned() }}
	}
	secure := tls.Server(prefixedConn{c.conn, io.MultiReader(bytes.NewReader(c.in.buf[:c.in.to]), c.conn)}, config)
	c.in.free()
	c.in.r, c.writer = secure, secure
	err := secure.Handshake()
	if err != nil && !isClosedByAnEnd(err) {
		return fmt.Errorf("%w: TLS handshake: %w", ErrFrame, err)
	}
	return err
}

// isClosedByAnEnd reports whether an error only shows that this server or its client has closed the connection, as both
// do when they stop.
func isClosedByAnEnd(err error) bool {
	return errors.Is(err, net.ErrClosed) || errors.Is(err, io.EOF) ||
		errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// ErrPlain means that a connection was closed because of [Options].RequireTLS. Its text is the remark of the refusal.
var ErrPlain = errors.New("this server requires TLS (--require-tls): enable TLS in the client")

// refusePlain answers the first request of a plain connection with the reason, which the client can then report.
func (c *Conn) refusePlain() error {
	var request Command
	frame, err := c.in.next()
	if err == nil && Decode(frame, &request) == nil && !request.IsOneWay() && !request.IsAnswer() {
		_, _ = c.conn.Write(Append(nil, &Command{ // the connection ends in any case
			Code: NoPermission, Remark: ErrPlain.Error(),
			Opaque: request.Opaque, Flag: flagAnswer, Encoding: request.Encoding, Version: Version,
		}))
	}
	return ErrPlain
}

// TLS returns the state of the connection's TLS session. ok is false for a plain connection.
func (c *Conn) TLS() (state tls.ConnectionState, ok bool) {
	if secure, ok := c.writer.(*tls.Conn); ok {
		return secure.ConnectionState(), true
	}
	return state, false
}

// prefixedConn is a connection whose first bytes are read a second time.
type prefixedConn struct {
	net.Conn
	all io.Reader
}

func (c prefixedConn) Read(b []byte) (int, error) { return c.all.Read(b) }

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
