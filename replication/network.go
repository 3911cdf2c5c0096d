package replication

import (
	"context"
	"net"

	"github.com/warmlog/warmlog/internal/node/network"
	"github.com/warmlog/warmlog/replication/internal/secret"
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
	if err != nil || o.Protocol != Warmlog {
		return conn, err
	}
	return secret.ClientTLS(ctx, conn, o.TLS, address)
}
