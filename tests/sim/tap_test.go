//go:build linux

package sim_test

import (
	"bytes"
	"context"
	"net"
	"net/netip"

	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/message"
)

// tapped is the network of a process, with the rule "encrypted": all nodes have a secret, so none of their connections
// may carry a record, a hello or the card of a voter in clear text.
type tapped struct {
	*memnet.Process
	r *run
}

// telltales has a word of each of these.
var telltales = [][]byte{[]byte(message.PropCRC), []byte(`"epochs"`), []byte(`"members"`)}

func (r *run) tap(ip netip.Addr) tapped { return tapped{r.network.Process(ip), r} }

func (t tapped) Dial(ctx context.Context, address string) (net.Conn, error) {
	return t.wrap(t.Process.Dial(ctx, address))
}

func (t tapped) Listen(address string) (net.Listener, error) {
	l, err := t.Process.Listen(address)
	if err != nil {
		return nil, err
	}
	return tappedListener{l, t}, nil
}

func (t tapped) wrap(conn net.Conn, err error) (net.Conn, error) {
	if err != nil {
		return nil, err
	}
	return tappedConn{conn.(*memnet.Conn), t.r}, nil
}

type tappedListener struct {
	net.Listener
	network tapped
}

func (l tappedListener) Accept() (net.Conn, error) { return l.network.wrap(l.Listener.Accept()) }

type tappedConn struct {
	*memnet.Conn
	r *run
}

func (c tappedConn) Write(b []byte) (int, error) {
	for _, word := range telltales {
		if bytes.Contains(b, word) {
			c.r.abort("encrypted", "%s sends %s to %s in clear text", c.LocalAddr(), word, c.RemoteAddr())
		}
	}
	return c.Conn.Write(b)
}
