package replication

import (
	"context"
	"crypto/hmac"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/node/secret"
	"github.com/warmlog/warmlog/internal/testing/testport"
)

const (
	plainSecret  = "0123456789abcdef"
	markedSecret = "\ufeff" + plainSecret
)

var wideSecret = "\xff\xfe" + strings.Join(strings.Split(plainSecret+"\r\n", ""), "\x00") + "\x00"

// listenWithOneForm authenticates connections with a key that has exactly these bytes.
func listenWithOneForm(t *testing.T, form string) (address string) {
	listener := testport.Listen(t)
	answer := func(l *link) error {
		nonce := []byte(randomID())
		_, err := io.ReadFull(l.conn, make([]byte, len(greeting)))
		if err := errors.Join(err, l.sendProof(nonce)); err != nil {
			return err
		}
		got, err := l.receiveProof(nonceSize + secret.HalfSize)
		if err != nil {
			return err
		}
		first, second, _ := secret.MAC(l.conn, []byte(form), got[:nonceSize], nonce) // fails only with TLS
		if !hmac.Equal(got[nonceSize:], first) {
			const reason = "the shared secrets of the two nodes differ, or only one of them has a secret"
			return l.sendJSON(kindRefuse, refusal{Reason: reason})
		}
		return l.sendProof(second)
	}
	var done sync.WaitGroup
	done.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			if err := errors.Join(answer(newLink(conn, time.Minute)), conn.Close()); err != nil {
				t.Error(err)
			}
		}
	})
	t.Cleanup(func() {
		listener.Close()
		done.Wait()
	})
	return listener.Addr().String()
}

// greetWithOneForm is the connecting side of listenWithOneForm.
func greetWithOneForm(t *testing.T, n *Node, form string) error {
	l, _ := client(t, func(c net.Conn) error { return n.serve(n.ctx, c) })
	defer l.conn.Close()
	return greetInClearText(t, l, form)
}

// greetInClearText ignores an offer of TLS, as release 0.8 does.
func greetInClearText(t *testing.T, l *link, form string) error {
	if _, err := l.conn.Write([]byte(greeting)); err != nil {
		return err
	}
	theirs, err := l.receiveProof(nonceSize)
	if err != nil {
		return err
	}
	ours := []byte(randomID())
	first, second, _ := secret.MAC(l.conn, []byte(form), ours, theirs) // fails only with TLS
	if err := l.sendProof(slices.Concat(ours, first)); err != nil {
		return err
	}
	got, err := l.receiveProof(secret.HalfSize)
	if err == nil && !hmac.Equal(got, second) {
		t.Errorf("the node answers the secret %q with another form", form)
	}
	return err
}

func TestSecretMatchesWithAndWithoutAMark(t *testing.T) {
	for own, matches := range map[string][]string{
		plainSecret: {plainSecret}, markedSecret: {plainSecret}, wideSecret: {plainSecret},
		"\ufeff": {"\ufeff"}, "": {""},
	} {
		n := startNode(t, openEmpty(t), Options{Security: Security{Secret: []byte(own)}})
		for _, other := range []string{plainSecret, markedSecret, wideSecret, "\ufeff", "", "\ufeffanother secret"} {
			want := errRefused
			if slices.Contains(matches, other) {
				want = nil
			}
			if err := greetWithOneForm(t, n, other); !errors.Is(err, want) {
				t.Errorf("%q connects to %q: %v, want %v", other, own, err, want)
			}
			err := n.connect(n.ctx, listenWithOneForm(t, other), func(_ context.Context, l *link) error {
				_, err := n.greet(l)
				return err
			})
			if !errors.Is(err, want) {
				t.Errorf("%q connects to the key %q: %v, want %v", own, other, err, want)
			}
		}
	}
}
