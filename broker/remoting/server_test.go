package remoting

import (
	"net"
	"testing"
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
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	dial(t, l.Addr().String(), Options{})
	s := NewServer(Options{})
	if err := s.Serve(closingListener{l, s}); err != nil {
		t.Fatal(err)
	}
	if counters := s.Counters(); counters != (Counters{}) {
		t.Errorf("%+v", counters)
	}
}
