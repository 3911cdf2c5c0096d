// Package secret has the parts of authentication that all connections between nodes share: the keys of the shared
// secrets, the MAC by which both ends prove that they have it, and TLS. Without a configuration of the user, a secret
// brings TLS of its own: see encryption.go.
//
// A secret is used only while a connection is set up. Nothing that is stored depends on it, and neither do the keys of
// TLS, so a secret that leaks later does not reveal recorded traffic.
package secret

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha512"
	"crypto/tls"
	"net"

	"github.com/warmlog/warmlog/internal/base/textfile"
	"github.com/warmlog/warmlog/internal/node/certs"
)

// HalfSize is the size in bytes of each half of a MAC.
const HalfSize = sha512.Size / 2

// Keys returns the keys that a node accepts, in the order in which it offers them: that of secret, and then those of
// others. An empty secret is the key of nodes without a secret. Blank entries of others are left out, so that they
// cannot admit such nodes. Only a trusted network does that: the last key is then the empty one.
func Keys(secret []byte, others [][]byte, isTrusted bool) [][]byte {
	keys := [][]byte{keyOf(secret)}
	for _, other := range others {
		if !IsBlank(other) {
			keys = append(keys, keyOf(other))
		}
	}
	if isTrusted && len(secret) > 0 {
		keys = append(keys, nil)
	}
	return keys
}

// IsBlank reports whether a secret has nothing but a byte order mark, white space and zeros. HMAC pads its key with
// zeros, so a key of zeros is the same as none.
func IsBlank(secret []byte) bool {
	if text, err := textfile.Decode(secret); err == nil {
		secret = text
	}
	return len(bytes.Trim(bytes.TrimSpace(secret), "\x00 \t\r\n")) == 0
}

// keyOf returns the key of a secret. An editor can put a byte order mark before a secret, which makes it a text: its
// key is that text without the white space around it. Every other secret is its own key. That includes random bytes
// that begin like a mark, if the decoder would replace some of them and so weaken the key.
func keyOf(secret []byte) []byte {
	text, err := textfile.Decode(secret)
	isText := err == nil && !bytes.Equal(text, secret) && !bytes.Contains(text, []byte("\ufffd"))
	if !isText || IsBlank(secret) { // a mark alone must not match a node without a secret
		return secret
	}
	return bytes.TrimSpace(text)
}

// MAC returns the two halves of the MAC over the nonces of the connecting and the listening node. With TLS it covers a
// value that only the two ends of this TLS connection know (tls-exporter of RFC 9266), so that a node in between
// cannot forward the halves.
func MAC(conn net.Conn, secret, connecting, listening []byte) (first, second []byte, err error) {
	hash := hmac.New(sha512.New, secret)
	if conn, ok := conn.(TLSConn); ok {
		state := conn.ConnectionState()
		binding, err := state.ExportKeyingMaterial("EXPORTER-Channel-Binding", nil, 32)
		if err != nil {
			return nil, nil, err
		}
		hash.Write(binding)
	}
	hash.Write(connecting)
	hash.Write(listening)
	sum := hash.Sum(nil)
	return sum[:HalfSize], sum[HalfSize:], nil
}

// TLSConn is a *tls.Conn, or a connection that wraps one.
type TLSConn interface {
	net.Conn
	ConnectionState() tls.ConnectionState
	HandshakeContext(context.Context) error
	NetConn() net.Conn
}

// ServerTLS returns the listening end of TLS on an accepted connection, unless package port has added that already.
func ServerTLS(conn net.Conn, config *tls.Config) TLSConn {
	if secure, ok := conn.(TLSConn); ok {
		return secure
	}
	return tls.Server(conn, certs.Current(config))
}

// WithoutTLS returns the connection below TLS. Closing that one sends no last message, which could block.
func WithoutTLS(conn net.Conn) net.Conn {
	if secure, ok := conn.(TLSConn); ok {
		return secure.NetConn()
	}
	return conn
}

// ClientTLS completes the TLS handshake on a connection that was dialed to address, and closes conn if that fails.
// Without a ServerName in config, the certificate must be valid for the host of address. A nil config returns conn.
func ClientTLS(ctx context.Context, conn net.Conn, config *tls.Config, address string) (net.Conn, error) {
	if config == nil {
		return conn, nil
	}
	if config = certs.Current(config); config.ServerName == "" {
		config = config.Clone()
		config.ServerName, _, _ = net.SplitHostPort(address) // the dial has accepted the address
	}
	secure := tls.Client(conn, config)
	if err := secure.HandshakeContext(ctx); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return secure, nil
}
