package replication

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/node/secret"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// client returns the other end of a connection that a node serves, and the node's result.
func client(t *testing.T, node func(net.Conn) error) (*link, <-chan error) {
	ours, theirs := net.Pipe()
	result := make(chan error, 1)
	go func() {
		result <- node(theirs)
		theirs.Close()
	}()
	t.Cleanup(func() { ours.Close() })
	l := newLink(ours, time.Minute)
	l.peer = newPeer("node", "node", Warmlog)
	return l, result
}

// recorder records what is written to a connection.
type recorder struct {
	net.Conn
	written bytes.Buffer
}

func (r *recorder) Write(b []byte) (int, error) {
	r.written.Write(b)
	return r.Conn.Write(b)
}

// A recorded conversation of a node that has the secret is worth nothing later.
func TestRecordedProofIsRefused(t *testing.T) {
	n := startNode(t, openEmpty(t), Options{Security: Security{Secret: []byte("secret")}})
	serve := func(c net.Conn) error { return n.serve(n.ctx, c) }
	l, result := client(t, serve)
	record := &recorder{Conn: l.conn}
	l.conn = record
	if err := greetInClearText(t, l, "secret"); err != nil { // with TLS, a replay fails before it reaches the proof
		t.Fatal(err)
	}
	l.conn.Close()
	_ = waitfor.Receive(t, "the result", result)
	l, result = client(t, serve)
	go func() { _, _ = io.Copy(io.Discard, l.conn) }()
	if _, err := l.conn.Write(record.written.Bytes()); err != nil {
		t.Error(err)
	}
	if err := waitfor.Receive(t, "the result", result); !errors.Is(err, errRefused) {
		t.Error(err)
	}
}

// A node without the secret cannot return the proof of the connecting node as its own.
func TestReflectedProofIsRefused(t *testing.T) {
	n := startNode(t, openEmpty(t), Options{Security: Security{Secret: []byte("secret")}, Master: At("")})
	l, result := client(t, func(c net.Conn) error { return n.attach(n.ctx, masterLink(n, c)) })
	if _, err := io.ReadFull(l.conn, make([]byte, len(greeting))); err != nil {
		t.Fatal(err)
	}
	if err := l.sendProof([]byte(randomID())); err != nil {
		t.Fatal(err)
	}
	b, err := l.receiveProof(nonceSize + secret.HalfSize)
	if err != nil {
		t.Fatal(err)
	}
	if err := l.sendProof(b[nonceSize:]); err != nil {
		t.Fatal(err)
	}
	if err := waitfor.Receive(t, "the result", result); !errors.Is(err, errRefused) {
		t.Error(err)
	}
}

// join connects a client that says hello as a slave, and returns when it was told where to continue.
func join(t *testing.T, n *Node, h hello) (l *link, nonce []byte, result <-chan error) {
	t.Helper()
	l, result = client(t, func(c net.Conn) error { return n.serve(n.ctx, c) })
	nonce, err := n.greet(l)
	h.versions, h.Report = spoken, asCurrent(h.Report)
	h.Cluster, h.Process, h.SegmentSize, h.Epochs = "default", process, 4096, n.state.get().Epochs
	if err == nil {
		err = l.sendJSON(kindHello, h)
	}
	for k := kindHello; err == nil && k != kindWelcome; {
		k, _, err = l.in.next()
	}
	if err != nil {
		t.Fatal(err)
	}
	go func() { _, _ = io.Copy(io.Discard, l.conn) }()
	return l, nonce, result
}

// Slaves with ever new names do not make the master remember them all.
func TestNamesOfSlavesAreLimited(t *testing.T) {
	t.Parallel()
	n := startNode(t, openEmpty(t), Options{Listen: "127.0.0.1:0", MaxLinks: 5})
	waitfor.Call(t, "a ready master", n.Ready)
	for i := range 20 {
		l, nonce, result := join(t, n, hello{Name: fmt.Sprint("slave", i), Address: "127.0.0.1:1"})
		proof, err := new(logRange).mac(n.log, nonce)
		if err = errors.Join(err, l.sendProof(proof), l.send(ack{written: 0, flushed: 0}.frame())); err != nil {
			t.Fatal(err)
		}
		storetest.Await(t, "the slave is saved", func() bool { return n.state.get().Slaves[fmt.Sprint("slave", i)] != "" })
		l.conn.Close()
		_ = waitfor.Receive(t, "the result", result)
	}
	if s := n.state.get().Slaves; len(s) > 5 {
		t.Errorf("%d slaves are remembered: %v", len(s), s)
	}
}

// A slave is in sync only after it has proved that it has the end of the log, and only with offsets that were sent to it.
func TestSlaveWithoutLogIsNotInSync(t *testing.T) {
	store := openEmpty(t)
	n := startNode(t, store, Options{Listen: "127.0.0.1:0"})
	waitfor.Call(t, "a ready master", n.Ready)
	for i := range int64(10) {
		if _, err := store.Append(t.Context(), storetest.Message("orders", 0, i, 100)); err != nil {
			t.Fatal(err)
		}
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	n = startNode(t, store, Options{Listen: "127.0.0.1:0", Acks: 1})
	waitfor.Call(t, "a ready master", n.Ready)
	end := parts.Of(store).Ends().Written
	for _, row := range []struct {
		name string
		has  int64 // end of its log, as it claims
		send func(l *link, nonce []byte) error
	}{
		{"no proof", end, func(l *link, _ []byte) error { return l.send(ack{written: end, flushed: end}.frame()) }},
		{"proof of another log", end, func(l *link, nonce []byte) error {
			proof, err := (&logRange{To: end - 1}).mac(parts.Of(store), nonce)
			return errors.Join(err, l.sendProof(proof), l.send(ack{written: end, flushed: end}.frame()))
		}},
		{"more than was sent", 0, func(l *link, nonce []byte) error {
			proof, err := new(logRange).mac(parts.Of(store), nonce)
			return errors.Join(err, l.sendProof(proof), l.send(ack{written: 0, flushed: 0}.frame()), l.send(ack{written: end + 1, flushed: end + 1}.frame()))
		}},
	} {
		t.Run(row.name, func(t *testing.T) {
			l, nonce, result := join(t, n, hello{Name: "slave", End: row.has})
			_ = row.send(l, nonce) // the node may close the connection earlier
			err := waitfor.Receive(t, "the result", result)
			if !errors.Is(err, errDiverged) && !errors.Is(err, errWire) {
				t.Error(err)
			}
			if to := n.master.confirmed.Load(); to > row.has || row.has > 0 && to >= 0 {
				t.Errorf("the log counts as confirmed up to %d", to)
			}
		})
	}
}
