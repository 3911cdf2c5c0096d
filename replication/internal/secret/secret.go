// Package secret has the parts of authentication that all connections between nodes share: the forms of the shared
// secret, the MAC by which both ends prove that they have it, and the client's side of TLS.
//
// A secret is used only while a connection is set up. Nothing that is stored or sent later depends on it.
package secret

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha512"
	"crypto/tls"
	"net"
	"slices"

	"github.com/warmlog/warmlog/internal/base/textfile"
)

// HalfSize is the size in bytes of each half of a MAC.
const HalfSize = sha512.Size / 2

// Forms returns the keys that a node accepts, in the order in which it offers them: the forms of secret, and then
// those of others. There is at least one. An empty secret is the key of nodes without a secret. Blank entries of
// others are left out, so that they cannot admit such nodes.
func Forms(secret []byte, others [][]byte) [][]byte {
	all := formsOf(secret)
	for _, other := range others {
		if IsBlank(other) {
			continue
		}
		for _, form := range formsOf(other) {
			if !has(all, form) {
				all = append(all, form)
			}
		}
	}
	return all
}

// IsBlank reports whether a secret has nothing but a byte order mark, white space and zeros. HMAC pads its key with
// zeros, so a key of zeros is the same as none.
func IsBlank(secret []byte) bool {
	return len(bytes.Trim(withoutMark(secret), "\x00 \t\r\n")) == 0
}

// formsOf returns the forms of one secret. An editor can put a byte order mark before a secret. A node of release 0.2
// has only the form that its file has.
func formsOf(secret []byte) [][]byte {
	plain := withoutMark(secret)
	if len(plain) == 0 { // a mark alone must not match a node without a secret
		return [][]byte{secret}
	}
	forms := [][]byte{plain, slices.Concat([]byte(textfile.Mark), plain)}
	if !has(forms, secret) {
		forms = slices.Insert(forms, 1, secret)
	}
	return forms
}

func withoutMark(secret []byte) []byte {
	if text, err := textfile.Decode(secret); err == nil && !bytes.Equal(text, secret) {
		return bytes.TrimSpace(text)
	}
	return secret
}

func has(forms [][]byte, form []byte) bool {
	return slices.ContainsFunc(forms, func(f []byte) bool { return bytes.Equal(f, form) })
}

// MAC returns the two halves of the MAC over the nonces of the connecting and the listening node. With TLS it covers a
// value that only the two ends of this TLS connection know (tls-exporter of RFC 9266), so that a node in between
// cannot forward the halves.
func MAC(conn net.Conn, secret, connecting, listening []byte) (first, second []byte, err error) {
	hash := hmac.New(sha512.New, secret)
	if conn, ok := conn.(*tls.Conn); ok {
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

// ClientTLS completes the TLS handshake on a connection that was dialed to address, and closes conn if that fails.
// Without a ServerName in config, the certificate must be valid for the host of address. A nil config returns conn.
func ClientTLS(ctx context.Context, conn net.Conn, config *tls.Config, address string) (net.Conn, error) {
	if config == nil {
		return conn, nil
	}
	if config.ServerName == "" {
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
