package raftlease

import (
	"crypto/rand"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/node/secret"
	"github.com/warmlog/warmlog/replication"
)

func withSecret() *Options {
	return &Options{Security: replication.Security{Secret: []byte("the secret of this group")}}
}

// greetThrough runs both ends of a handshake through a proxy, and returns the result of the connecting one. The proxy
// calls begin with its two connections, and then copies all bytes between those that begin returns.
func greetThrough(t *testing.T, begin func(client, voter net.Conn) (_, _ net.Conn)) (net.Conn, error) {
	near, client := net.Pipe()
	voter, far := net.Pipe()
	t.Cleanup(func() { _, _ = client.Close(), voter.Close() })
	go func() { _, _ = withSecret().admit(far) }() // the connecting end gets its result
	var conn net.Conn
	greeted := make(chan error)
	go func() {
		var err error
		conn, err = withSecret().greet(near)
		greeted <- err
	}()
	client, voter = begin(client, voter)
	go func() { _, _ = io.Copy(client, voter) }()
	go func() { _, _ = io.Copy(voter, client) }()
	err := <-greeted
	return conn, err
}

// pass passes one frame of the handshake on, after a change.
func pass(t *testing.T, from, to net.Conn, change func(*handshake)) {
	h, err := receive[handshake](from, maxHandshake)
	must(t, err)
	change(h)
	must(t, send(to, h))
}

func unchanged(*handshake) {}

func TestSecretEncrypts(t *testing.T) {
	conn, err := greetThrough(t, func(client, voter net.Conn) (_, _ net.Conn) { return client, voter })
	must(t, err)
	if _, ok := conn.(secret.TLSConn); !ok {
		t.Error("the connection has no TLS")
	}
}

func TestProxyCannotRemoveTheOfferOfTLS(t *testing.T) {
	_, err := greetThrough(t, func(client, voter net.Conn) (_, _ net.Conn) {
		pass(t, client, voter, unchanged)
		pass(t, voter, client, func(h *handshake) { h.Nonce = rand.Text() })
		return client, voter
	})
	wantError(t, err, errSecret.Error())
}

// The MAC covers the two nonces with a space between them. So it stays the same if a word moves from one to the other.
func TestProxyCannotHideTheOfferOfTLSBehindAMovedWord(t *testing.T) {
	conn, err := greetThrough(t, func(client, voter net.Conn) (_, _ net.Conn) {
		pass(t, client, voter, func(h *handshake) { h.Nonce += " word" })
		pass(t, voter, client, func(h *handshake) { h.Nonce = "word " + h.Nonce })
		return client, voter
	})
	if _, isEncrypted := conn.(secret.TLSConn); err == nil && !isEncrypted {
		t.Error("the connection has no TLS")
	}
}

func TestProxyCannotEndTLS(t *testing.T) {
	for _, isEncryptedAgain := range []bool{false, true} {
		_, err := greetThrough(t, func(client, voter net.Conn) (_, _ net.Conn) {
			pass(t, client, voter, unchanged)
			pass(t, voter, client, unchanged)
			request, err := receive[handshake](client, maxHandshake)
			must(t, err)
			client, err = secret.EncryptAccepted(client, client)
			must(t, err)
			if isEncryptedAgain {
				must(t, send(voter, request))
				voter, err = secret.EncryptDialed(voter, voter)
				must(t, err)
			}
			return client, voter
		})
		if err == nil || !strings.Contains(err.Error(), errSecret.Error()) {
			t.Errorf("with TLS to the voter: %v: %v", isEncryptedAgain, err)
		}
	}
}
