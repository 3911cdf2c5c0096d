package secret

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"math/big"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
)

// Two ends with a secret and without TLS of the user begin TLS in the middle of their handshake, before the proofs:
//
//	connecting end                      listening end
//	                                  ◀── nonce with offerMark
//	request for TLS ──────────────────▶
//	TLS handshake ◀───────────────────▶
//	first half of the MAC ────────────▶
//	                                  ◀── second half
//
// Neither end verifies a certificate, so no clock matters. The MAC authenticates the TLS connection instead, because it
// covers its exporter: a node in between would have two connections with different exporters.
//
// An end that does not know the mark takes it for a part of the nonce, and goes on in clear text. The network cannot
// make two ends do that which both know it. It would have to remove the mark, and the MAC covers the nonce.

// offerMark ends the nonce of a listening end that offers TLS. Random nonces have no lower-case letters. The mark must
// be at the end: voters send nonces of any length, so the network could move other bytes from one nonce to the other
// without changing the input of the MAC.
const offerMark = "+tls"

// Encrypts reports whether an end with some [Keys] offers TLS on a connection, and takes the offer of the other end.
func Encrypts(conn net.Conn, keys [][]byte) bool {
	_, hasTLS := conn.(TLSConn)
	return !hasTLS && slices.ContainsFunc(keys, func(key []byte) bool { return len(key) > 0 })
}

// Offer returns a nonce of the same length that offers TLS. Of the 130 random bits of rand.Text it keeps 110.
func Offer(nonce string) string { return nonce[:len(nonce)-len(offerMark)] + offerMark }

// IsOffer reports whether the nonce of the listening end offers TLS.
func IsOffer(nonce string) bool { return strings.HasSuffix(nonce, offerMark) }

// EncryptDialed completes the TLS handshake of the connecting end, within the deadline of conn. The other end is
// unknown until it has proved the secret with a [MAC] of the returned connection.
//
// TLS gets the bytes of conn from in, which may be conn itself. A reader of its own lets the caller keep bytes that it
// has buffered, and see each byte arrive, although TLS returns only whole records.
func EncryptDialed(conn net.Conn, in io.Reader) (TLSConn, error) {
	config := newConfig()
	config.InsecureSkipVerify = true
	s := &socket{Conn: conn, in: in}
	return shakeHands(tls.Client(s, config), s)
}

// EncryptAccepted is [EncryptDialed] for the listening end.
func EncryptAccepted(conn net.Conn, in io.Reader) (TLSConn, error) {
	config := newConfig()
	config.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return ownCertificate() }
	s := &socket{Conn: conn, in: in}
	return shakeHands(tls.Server(s, config), s)
}

// newConfig returns what both ends share. Records have their full size from the start, because a node can use only
// whole frames.
func newConfig() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true}
}

// ownCertificate returns the key of this process, which TLS requires of a server. Nothing stores or checks it.
var ownCertificate = sync.OnceValues(func() (*tls.Certificate, error) {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}, err
})

func shakeHands(conn *tls.Conn, below *socket) (TLSConn, error) {
	if err := conn.Handshake(); err != nil {
		return nil, fmt.Errorf("TLS handshake for the secret: %w", err)
	}
	return &encrypted{conn, below}, nil
}

const (
	// recordSize is the most bytes that a record of TLS can carry.
	recordSize = 16 << 10
	// maxGathered is the size in bytes at which gathered records are written. The other end can then decrypt them while
	// this one encrypts the next.
	maxGathered = 128 << 10
)

// encrypted is a connection with TLS for a secret. Only one goroutine may write at a time.
type encrypted struct {
	*tls.Conn
	below *socket
}

// Write gives the records of b to the kernel together. crypto/tls alone would make a system call for each of them: see
// BenchmarkStream.
func (c *encrypted) Write(b []byte) (int, error) {
	if len(b) <= recordSize {
		return c.Conn.Write(b)
	}
	last := (len(b) - 1) / recordSize * recordSize
	c.below.gathers.Store(true)
	_, err := c.Conn.Write(b[:last])
	c.below.gathers.Store(false)
	if err != nil {
		return 0, err
	}
	n, err := c.Conn.Write(b[last:])
	return last + n, err
}

// NetConn returns the connection that was dialed or accepted.
func (c *encrypted) NetConn() net.Conn { return c.below.Conn }

// Close sends no last message of TLS, which could block. Frames have their length, so a reader notices a cut one.
func (c *encrypted) Close() error { return c.below.Close() }

// socket is the connection below TLS. crypto/tls calls its Write under a lock.
type socket struct {
	net.Conn
	in       io.Reader
	gathers  atomic.Bool // another record follows at once
	gathered []byte
}

func (s *socket) Read(b []byte) (int, error) { return s.in.Read(b) }

func (s *socket) Write(record []byte) (int, error) {
	gathers := s.gathers.Load()
	if !gathers && len(s.gathered) == 0 {
		return s.Conn.Write(record)
	}
	s.gathered = append(s.gathered, record...)
	if gathers && len(s.gathered) < maxGathered {
		return len(record), nil
	}
	_, err := s.Conn.Write(s.gathered)
	s.gathered = s.gathered[:0]
	if err != nil {
		return 0, err
	}
	return len(record), nil
}
