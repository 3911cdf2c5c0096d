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
	return shakeHands(tls.Client(socket{conn, in}, config), conn)
}

// EncryptAccepted is [EncryptDialed] for the listening end.
func EncryptAccepted(conn net.Conn, in io.Reader) (TLSConn, error) {
	config := newConfig()
	config.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return ownCertificate() }
	return shakeHands(tls.Server(socket{conn, in}, config), conn)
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

func shakeHands(secure *tls.Conn, below net.Conn) (TLSConn, error) {
	if err := secure.Handshake(); err != nil {
		return nil, fmt.Errorf("TLS handshake for the secret: %w", err)
	}
	return &encrypted{secure, below}, nil
}

// encrypted is a connection with TLS for a secret.
type encrypted struct {
	*tls.Conn
	below net.Conn
}

// NetConn returns the connection that was dialed or accepted.
func (c *encrypted) NetConn() net.Conn { return c.below }

// Close sends no last message of TLS, which could block. Frames have their length, so a reader notices a cut one.
func (c *encrypted) Close() error { return c.below.Close() }

// socket is the connection below TLS, with the reader of the caller.
type socket struct {
	net.Conn
	in io.Reader
}

func (s socket) Read(b []byte) (int, error) { return s.in.Read(b) }
