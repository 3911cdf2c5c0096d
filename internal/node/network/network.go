// Package network is how nodes reach each other. They use the TCP of their machine, unless a test of this module has
// given them a network in memory, on which the clock of testing/synctest can run.
package network

import (
	"context"
	"net"
)

// Network connects nodes. Its addresses are of type *net.TCPAddr.
type Network interface {
	Listen(address string) (net.Listener, error)
	Dial(ctx context.Context, address string) (net.Conn, error)
}

// TCP is the network of the machine.
type TCP struct{}

// Listen implements [Network].
func (TCP) Listen(address string) (net.Listener, error) { return net.Listen("tcp", address) }

// Dial implements [Network].
func (TCP) Dial(ctx context.Context, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

// Choice is embedded in replication.Options, and adds no exported name to them. The zero value selects [TCP].
type Choice struct{ chosen Network }

func (c *Choice) choice() *Choice { return c }

// options is a *replication.Options.
type options interface{ choice() *Choice }

// Set selects the network in a *replication.Options.
func Set(o options, n Network) { o.choice().chosen = n }

// Of returns the network of a *replication.Options.
func Of(o options) Network {
	if n := o.choice().chosen; n != nil {
		return n
	}
	return TCP{}
}
