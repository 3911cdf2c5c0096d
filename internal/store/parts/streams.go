package parts

import (
	"context"
	"crypto/tls"
	"io"
)

// StreamFunc is one end of a connection for calls. The stream is closed when ctx ends.
type StreamFunc func(ctx context.Context, stream io.ReadWriteCloser) error

// Callees serve the calls that arrive at the port of a node.
type Callees struct {
	// Master serves a node while this one leads or is about to. The role of the store does not change again until it
	// has returned. So a call must not wait for a change of the role or for a new epoch, which would wait for the call.
	Master StreamFunc
	// Operator serves the tool, in any role.
	Operator StreamFunc
}

// Credentials are those of replication.Security that the tool needs.
type Credentials struct {
	TLS    *tls.Config
	Secret []byte
}

// Operate connects to Callees.Operator of the node at an address. Package replication sets it, because it has no other
// way to keep the function out of its public API.
var Operate func(ctx context.Context, address string, c Credentials, use StreamFunc) error
