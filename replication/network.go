package replication

import (
	"context"
	"crypto/tls"
	"net"
)

// network connects nodes. Tests replace it with one in memory, whose addresses are of type *net.TCPAddr, too.
type network interface {
	Listen(address string) (net.Listener, error)
	Dial(ctx context.Context, address string) (net.Conn, error)
}

// tcp is the network of the machine.
type tcp struct{}

func (tcp) Listen(address string) (net.Listener, error) { return net.Listen("tcp", address) }

func (tcp) Dial(ctx context.Context, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

// dial connects to another node within Options.DeadAfter, with TLS if the options and the protocol have it.
func (o *Options) dial(ctx context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, o.DeadAfter)
	defer cancel()
	conn, err := o.network.Dial(ctx, address)
	if err != nil || o.TLS == nil || o.Protocol != Warmlog {
		return conn, err
	}
	config := o.TLS
	if config.ServerName == "" {
		config = config.Clone()
		config.ServerName, _, _ = net.SplitHostPort(address) // Dial has accepted the address
	}
	secure := tls.Client(conn, config)
	if err := secure.HandshakeContext(ctx); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return secure, nil
}
