package remoting

import (
	"net"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/testport"
)

// closingListener closes its server just before it returns a connection.
type closingListener struct {
	net.Listener
	server *Server
}

func (l closingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	l.server.Close()
	return conn, err
}

func TestConnectionDuringCloseDoesNotCountAsRefused(t *testing.T) {
	l := testport.Listen(t)
	dial(t, l.Addr().String(), Options{})
	s := NewServer(Options{})
	if err := s.Serve(closingListener{l, s}); err != nil {
		t.Fatal(err)
	}
	if counters := s.Counters(); counters != (Counters{}) {
		t.Errorf("%+v", counters)
	}
}
