package replication

import (
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// offerRecords opens the second connection of the slave "b".
func offerRecords(t *testing.T, n *Node, text string) (*link, <-chan error) {
	t.Helper()
	l, result := client(t, func(c net.Conn) error { return n.serve(n.ctx, c) })
	_, err := n.greet(l)
	storetest.Must(t, err)
	storetest.Must(t, l.sendJSON(kindHello, hello{versions: spoken, Purpose: toSupply, Name: "b", Ticket: text}))
	return l, result
}

// masterWithTicket returns a master whose slave "b" has the ticket "right", and the first connection of that slave.
func masterWithTicket(t *testing.T) (*Node, *link) {
	n := startNode(t, openEmpty(t), Options{Listen: "127.0.0.1:0"})
	waitfor.Call(t, "a ready master", n.Ready)
	first, _, _ := join(t, n, hello{Name: "b"})
	(*n.master.joined.Load())[0].ticket.Store(&ticket{text: "right", ctx: t.Context(), end: func() {}})
	return n, first
}

func TestOnlyAFollowingSlaveSuppliesRecords(t *testing.T) {
	t.Parallel()
	n, first := masterWithTicket(t)
	isRefused := func(text string) bool {
		l, _ := offerRecords(t, n, text)
		k, _, err := l.in.next()
		storetest.Must(t, err)
		return k == kindRefuse
	}
	if !isRefused("") || !isRefused("wrong") || n.supplier("b") != nil {
		t.Error("the master accepts records without the ticket")
	}
	if isRefused("right") || n.supplier("b") == nil || n.supplier("c") != nil {
		t.Error("the ticket does not admit the slave, and only that one")
	}
	storetest.Must(t, first.conn.Close())
	waitfor.True(t, "the end of the supplier", func() bool { return n.supplier("b") == nil })
	if !isRefused("right") {
		t.Error("the ticket outlasts its connection")
	}
}

func TestInvalidAnswerEndsTheConnectionForFetches(t *testing.T) {
	t.Parallel()
	storetest.Each(t, map[string]readHead{
		"unknown request": {ID: 7}, "negative size": {ID: 1, Size: -1}, "huge": {ID: 1, Size: 1 << 40},
		"more than announced": {ID: 1, Size: 3},
	}, func(t *testing.T, head readHead) {
		n, _ := masterWithTicket(t)
		l, result := offerRecords(t, n, "right")
		_, err := l.expect(kindWait)
		storetest.Must(t, err)
		fetched := make(chan error, 1)
		go func() {
			_, err := n.supplier("b").Fetch(t.Context(), &remote.Request{})
			fetched <- err
		}()
		for k := kindWait; k != kindRead; {
			k, _, err = l.in.next()
			storetest.Must(t, err)
		}
		go func() { _, _ = io.Copy(io.Discard, l.conn) }()
		storetest.Must(t, l.conn.SetWriteDeadline(time.Now().Add(waitfor.Limit)))
		storetest.Must(t, l.sendJSON(kindReadHead, head))
		_ = l.send(seal(make([]byte, headSize+4), kindReadPart)) // the master may have closed the connection
		if err := waitfor.Receive(t, "the end of the connection", result); !errors.Is(err, errWire) {
			t.Errorf("the connection ends with %v", err)
		}
		if waitfor.Receive(t, "the end of the fetch", fetched) == nil {
			t.Error("the fetch succeeds")
		}
	})
}

func TestMasterOpensNoMoreRequestsThanItsSlaveAllows(t *testing.T) {
	t.Parallel()
	type row struct{ announced, open int }
	storetest.Each(t, map[string]row{
		"none": {0, 1}, "negative": {-1, 1}, "more": {100, 100}, "huge": {1 << 30, maxReads},
	}, func(t *testing.T, r row) {
		n, _ := masterWithTicket(t)
		l, _ := client(t, func(c net.Conn) error { return n.serve(n.ctx, c) })
		_, err := n.greet(l)
		storetest.Must(t, err)
		h := hello{versions: spoken, Purpose: toSupply, Name: "b", Ticket: "right", Reads: r.announced}
		storetest.Must(t, l.sendJSON(kindHello, h))
		_, err = l.expect(kindWait)
		storetest.Must(t, err)
		if open := cap(n.supplier("b").(*supplier).slots); open != r.open {
			t.Errorf("%d requests may be open", open)
		}
	})
}
