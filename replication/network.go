package replication

import (
	"context"
	"crypto/tls"
	"net"

	"github.com/warmlog/warmlog/internal/node/network"
)

// networkChoice keeps the name of the embedded field unexported.
//
//lint:ignore U1000 package network uses it
type networkChoice = network.Choice

// dial connects to another node within Options.DeadAfter, with TLS if the options and the protocol have it.
func (o *Options) dial(ctx context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, o.DeadAfter)
	defer cancel()
	conn, err := network.Of(o).Dial(ctx, address)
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
