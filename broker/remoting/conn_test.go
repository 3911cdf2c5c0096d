package remoting

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"strconv"
	"sync"
	"testing"

	"go.uber.org/goleak"

	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// startServer starts a server, and returns its address, too.
func startServer(t *testing.T, o Options) (string, *Server) {
	l := testport.Listen(t)
	s := NewServer(o)
	done := make(chan error)
	go func() { done <- s.Serve(l) }()
	t.Cleanup(func() {
		s.Close()
		if err := waitfor.Receive(t, "the end of Serve", done); err != nil {
			t.Error(err)
		}
	})
	return l.Addr().String(), s
}

func dial(t *testing.T, address string, o Options) *Conn {
	c, err := Dial(context.Background(), address, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// body implements Body.
type body []byte

func (b body) Bytes() int64  { return int64(len(b)) }
func (b body) Copied() int64 { return int64(len(b)) }
func (b body) WriteFrame(w io.Writer, header []byte) (int64, error) {
	n, err := w.Write(append(header, b...))
	return int64(n), err
}

// Requests on one connection are answered at once, later, or with a Body. Each call gets its own answer. The server can
// send requests, too.
func TestConcurrentRequestsGetTheirAnswers(t *testing.T) {
	var server *Conn
	address, _ := startServer(t, Options{Handler: func(r *Request) {
		ticket, code, text := r.Ticket(), r.Code, string(r.Body)
		server = r.Conn()
		switch code % 3 {
		case 0:
			_ = ticket.Answer(&Command{Code: code, Body: []byte(text)})
		case 1:
			go func() { _ = ticket.Answer(&Command{Code: code, Body: []byte(text)}) }()
		default:
			go func() { _ = ticket.AnswerWith(&Command{Code: code}, body(text)) }()
		}
	}})
	client := dial(t, address, Options{Handler: func(r *Request) { _ = r.Ticket().Answer(&Command{Code: r.Code + 1}) }})
	var group sync.WaitGroup
	for id := range 50 {
		group.Go(func() {
			for n := range 40 {
				code, text := int32(id*100+n), bytes.Repeat([]byte(strconv.Itoa(id)), n*50)
				a, err := client.Call(context.Background(), &Command{Code: code, Encoding: Encoding(n % 2), Body: text})
				if err != nil || a.Code != code || !bytes.Equal(a.Body, text) {
					t.Errorf("%d: %v %v", code, a, err)
					return
				}
			}
		})
	}
	group.Wait()
	if a, err := server.Call(context.Background(), &Command{Code: 40}); err != nil || a.Code != 41 {
		t.Error(a, err)
	}
	if err := client.SendOneWay(&Command{Code: 3}); err != nil {
		t.Error(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if _, err := client.Call(ctx, &Command{Code: 1}); err != nil && !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

// If a peer does not read its answers, the server stops handling its requests, and continues with other peers.
func TestPeerThatReadsNoAnswers(t *testing.T) {
	large := make([]byte, 100<<10)
	handled := make(chan struct{}, 1<<20)
	address, _ := startServer(t, Options{Handler: func(r *Request) {
		handled <- struct{}{}
		_ = r.Ticket().Answer(&Command{Body: large})
	}})
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	sent := make(chan int)
	go func() { // blocks when the server stops reading, until conn is closed
		n := 0
		for b := Append(nil, &Command{Code: 1, Body: make([]byte, 1000)}); ; n++ {
			if _, err := conn.Write(b); err != nil {
				break
			}
		}
		sent <- n
	}()
	other := dial(t, address, Options{})
	for range 100 {
		if _, err := other.Call(context.Background(), &Command{}); err != nil {
			t.Fatal(err)
		}
	}
	conn.Close()
	if n := waitfor.Receive(t, "the end of the writer", sent); len(handled)-100 > 1000 && n > 0 {
		t.Errorf("%d of %d requests were handled, although no answer was read", len(handled)-100, n)
	}
}

func TestInvalidFramesCloseTheConnection(t *testing.T) {
	address, s := startServer(t, Options{MaxFrame: 1 << 16})
	for _, b := range [][]byte{
		binary.BigEndian.AppendUint32(nil, 1<<31-1),
		binary.BigEndian.AppendUint32(nil, 1<<31),
		binary.BigEndian.AppendUint32(nil, 3),
		{0, 0, 0, 8, 0, 0xff, 0xff, 0xff, 1, 2, 3, 4},
		{0, 0, 0, 8, 7, 0, 0, 1, 1, 2, 3, 4},
		[]byte("GET / HTTP/1.1\r\n\r\n"),
	} {
		before := s.Counters().Broken
		conn, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := conn.Write(b); err != nil {
			t.Fatal(err)
		}
		if rest, _ := io.ReadAll(conn); len(rest) > 0 { // returns when the server has closed the connection
			t.Errorf("%x: answer %x", b, rest)
		}
		conn.Close()
		// The server counts shortly after it has closed the connection.
		waitfor.AtLeast(t, "broken connections", before+1, func() int64 { return s.Counters().Broken })
	}
}

func TestMaxConns(t *testing.T) {
	address, s := startServer(t, Options{MaxConns: 2})
	first := dial(t, address, Options{})
	if _, err := first.Call(context.Background(), &Command{}); err != nil {
		t.Fatal(err)
	}
	dial(t, address, Options{})
	waitfor.AtLeast(t, "refused connections", 1, func() int64 {
		c := dial(t, address, Options{})
		_, _ = c.Call(context.Background(), &Command{})
		return s.Counters().Refused
	})
	if a, err := first.Call(context.Background(), &Command{}); err != nil || a.Code != NotSupported {
		t.Error(a, err)
	}
}
