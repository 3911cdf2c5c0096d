package replication

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog/internal/node/secret"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication/internal/core"
)

// proxy has a link to each of two nodes, after it has passed the greeting on and has received the nonce.
type proxy struct {
	t                     *testing.T
	connecting, listening *link
	nonce                 []byte
}

// greetThrough lets one node greet another through a proxy. The proxy calls begin, and then copies all bytes.
func greetThrough(t *testing.T, connecting, listening Security, begin func(*proxy)) (isEncrypted bool, _ error) {
	n := startNode(t, openEmpty(t), Options{Security: listening})
	p := &proxy{t: t}
	p.listening, _ = client(t, func(c net.Conn) error { return n.serve(n.ctx, c) })
	var greeted <-chan error
	p.connecting, greeted = client(t, func(c net.Conn) error {
		l := newLink(c, time.Minute)
		l.peer = newPeer("node", "node", Warmlog)
		_, err := (&Node{o: Options{Security: connecting}}).greet(l)
		_, isEncrypted = l.conn.(secret.TLSConn)
		return err
	})
	_, err := io.CopyN(p.listening.conn, p.connecting.conn, int64(len(greeting)))
	storetest.Must(t, err)
	p.nonce, err = p.listening.receiveProof(nonceSize)
	storetest.Must(t, err)
	begin(p)
	go func() { _, _ = io.Copy(p.connecting.conn, p.listening.conn) }()
	go func() { _, _ = io.Copy(p.listening.conn, p.connecting.conn) }()
	err = waitfor.Receive(t, "the end of the handshake", greeted)
	return isEncrypted, err
}

func (p *proxy) passNonce() { storetest.Must(p.t, p.connecting.sendProof(p.nonce)) }

// endTLS makes the proxy the other end of TLS for the connecting node.
func (p *proxy) endTLS() {
	p.passNonce()
	_, err := p.connecting.receiveProof(0)
	storetest.Must(p.t, err)
	storetest.Must(p.t, p.connecting.encrypt(secret.EncryptAccepted))
}

func TestNodesEncryptIfBothHaveASecret(t *testing.T) {
	own := Security{Secret: []byte(plainSecret)}
	trusted := Security{Secret: own.Secret, TrustedNetwork: true}
	for name, c := range map[string]struct {
		connecting, listening Security
		want                  bool
	}{
		"secret":          {own, own, true},
		"trusted network": {trusted, trusted, true},
		"next secret":     {own, Security{Secret: []byte("the old one"), OtherSecrets: [][]byte{own.Secret}}, true},
		"first secret":    {own, Security{OtherSecrets: [][]byte{own.Secret}}, true},
		"no secret yet":   {Security{}, trusted, false},
		"no secret":       {},
	} {
		if got, err := greetThrough(t, c.connecting, c.listening, (*proxy).passNonce); err != nil || got != c.want {
			t.Errorf("%s: encrypted: %v, error: %v", name, got, err)
		}
	}
}

// Calls need the secret, so a node must not keep to the empty key that the other one has needed before its restart.
func TestSecretIsOfferedAgainToANodeThatHasGotOne(t *testing.T) {
	trusted := Security{Secret: []byte(plainSecret), TrustedNetwork: true}
	n := startNode(t, openEmpty(t), Options{Security: trusted, Listen: "127.0.0.1:0"})
	const emptyKey = 1
	n.offers.accept(n.Address().String(), emptyKey)
	for _, want := range []int{emptyKey, 0} {
		storetest.Must(t, n.connect(n.ctx, n.Address().String(), func(_ context.Context, l *link) error {
			if l.secretForm != want {
				t.Errorf("the node offers the form %d, want %d", l.secretForm, want)
			}
			_, err := n.greet(l)
			return err
		}))
	}
}

func TestProxyCannotGetClearText(t *testing.T) {
	own := Security{Secret: []byte(plainSecret)}
	for name, begin := range map[string]func(*proxy){
		"it removes the offer": func(p *proxy) {
			copy(p.nonce[nonceSize-4:], "AAAA")
			p.passNonce()
		},
		"it ends TLS": (*proxy).endTLS,
		"it ends TLS, and begins it again": func(p *proxy) {
			p.endTLS()
			storetest.Must(t, (&Node{o: Options{Security: own}}).acceptOffer(p.listening, p.nonce))
		},
	} {
		if _, err := greetThrough(t, own, own, begin); !isSecretRefused(err) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestRefusalBeforeTheProofCarriesOnlyItsReason(t *testing.T) {
	own := Security{Secret: []byte(plainSecret)}
	_, err := greetThrough(t, own, own, func(p *proxy) {
		forged := refusal{Reason: "a reason", Follows: "127.0.0.1:1", Copied: true, Report: new(core.Report)}
		storetest.Must(t, p.connecting.sendJSON(kindRefuse, forged))
	})
	if r, ok := errors.AsType[*refusal](err); !ok || *r != (refusal{Reason: "a reason"}) {
		t.Errorf("%#v: %v", r, err)
	}
}

func TestClearTextAfterTheNonceIsNotTakenForEncrypted(t *testing.T) {
	own := Security{Secret: []byte(plainSecret)}
	_, err := greetThrough(t, own, own, func(p *proxy) {
		nonce := seal(append(make([]byte, headSize), p.nonce...), kindProof)
		clearText := seal(make([]byte, headSize+secret.HalfSize), kindProof)
		storetest.Must(t, p.connecting.send(slices.Concat(nonce, clearText)))
	})
	if err == nil || !strings.Contains(err.Error(), "TLS handshake") {
		t.Error(err)
	}
}

// trickle reads a few bytes at a time, with a pause before them.
type trickle struct{ net.Conn }

func (c trickle) Read(b []byte) (int, error) {
	time.Sleep(100 * time.Millisecond)
	return c.Conn.Read(b[:min(len(b), 100)])
}

// A record of TLS takes 16 s on this path, and the other node may be silent for one.
func TestSlowPathIsNotTakenForSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		receiver, sender := newLink(trickle{near}, time.Second), newLink(far, time.Second)
		sent := make(chan error)
		go func() {
			err := sender.encrypt(secret.EncryptAccepted)
			sent <- errors.Join(err, sender.send(seal(make([]byte, 20_000), kindLog)))
		}()
		storetest.Must(t, errors.Join(receiver.encrypt(secret.EncryptDialed), receiver.trust()))
		_, err := receiver.expect(kindLog)
		storetest.Must(t, errors.Join(err, near.Close(), <-sent))
	})
}
