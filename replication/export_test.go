package replication

import "github.com/warmlog/warmlog/internal/node/network"

// Network replaces TCP between nodes.
type Network = network.Network

// WithNetwork returns the options with another network.
func (o Options) WithNetwork(n Network) Options {
	network.Set(&o, n)
	return o
}

// BlockStateWrites makes writes of the state file hang, until the returned function is called.
func (n *Node) BlockStateWrites() (unblock func()) {
	n.state.writing.lock()
	return n.state.writing.unlock
}

// Admit is the check that the store makes for each append while the node runs.
func (n *Node) Admit() error { return n.master.admit() }

// BlockWatermark keeps a master from moving the high watermark, until the returned function is called.
func (n *Node) BlockWatermark() (unblock func()) {
	n.master.showing.lock()
	return n.master.showing.unlock
}
