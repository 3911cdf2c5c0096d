package calls

import (
	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
)

// Node has both ends of the calls of a node of package node.
type Node struct {
	*Client
	Server *Server
	// Forwards is node.Options.Forward.
	Forwards bool
}

// Owner is the parts.Node of such a node.
type Owner interface{ Calls() *Node }

// Find returns the calls of the node that a store belongs to, or nil.
func Find(store *warmlog.Store) *Node {
	if owner, ok := parts.Of(store).Node.(Owner); ok {
		return owner.Calls()
	}
	return nil
}

// Forwarder returns the client of the node that a store belongs to, if that node forwards its calls. Otherwise it
// returns nil.
func Forwarder(store *warmlog.Store) *Client {
	if n := Find(store); n != nil && n.Forwards {
		return n.Client
	}
	return nil
}
