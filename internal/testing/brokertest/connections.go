package brokertest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// Server is a name server, or a [remoting.Server] that stands in for a broker.
type Server interface {
	Serve(net.Listener) error
	Close()
}

// Serve runs a server on a free port until the end of the test.
func Serve(t testing.TB, s Server) (address string) {
	l, served := testport.Listen(t), make(chan error, 1)
	go func() { served <- s.Serve(l) }()
	t.Cleanup(func() {
		s.Close()
		err := waitfor.Receive(t, "the end of the server", served)
		if !errors.Is(err, remoting.ErrClosed) { // a short test can end before Serve has begun
			storetest.Must(t, err)
		}
	})
	return l.Addr().String()
}

// Dial connects to a broker or a name server until the end of the test.
func Dial(t testing.TB, address string) *remoting.Conn {
	t.Helper()
	return DialWith(t, address, remoting.Options{})
}

// DialWith is [Dial] with options.
func DialWith(t testing.TB, address string, o remoting.Options) *remoting.Conn {
	t.Helper()
	conn, err := remoting.Dial(context.Background(), address, o)
	storetest.Must(t, err)
	t.Cleanup(func() { _ = conn.Close() }) // never fails
	return conn
}

// Ask returns the answer to a request, whatever its code is.
func Ask(t testing.TB, conn *remoting.Conn, request *remoting.Command) (answer *remoting.Command) {
	t.Helper()
	waitfor.Call(t, fmt.Sprint("the answer to request ", request.Code), func(ctx context.Context) (err error) {
		answer, err = conn.Call(ctx, request)
		return err
	})
	return answer
}

// AskAt is [Ask] on a connection that lasts for this one request.
func AskAt(t testing.TB, address string, o remoting.Options, request *remoting.Command) *remoting.Command {
	t.Helper()
	conn, err := remoting.Dial(t.Context(), address, o)
	storetest.Must(t, err)
	defer conn.Close()
	return Ask(t, conn, request)
}

// Succeed is [Ask] for a request that must succeed.
func Succeed(t testing.TB, conn *remoting.Conn, request *remoting.Command) *remoting.Command {
	t.Helper()
	answer := Ask(t, conn, request)
	if err := Err(answer, nil); err != nil {
		t.Fatalf("request %d with %v: %v", request.Code, request.Fields, err)
	}
	return answer
}
