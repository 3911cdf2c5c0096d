package replication

import "github.com/warmlog/warmlog/internal/store/parts"

var ErrDocument = errDocument

// WithNetwork returns the options with another network.
func (o Options) WithNetwork(n Network) Options {
	o.Network = n
	return o
}

// Part returns the node as the packages of this module see it.
func (n *Node) Part() parts.Replication { return part{n} }

// ShareDocument is SetDocument with the refusal as an error.
func (n *Node) ShareDocument(d Document) error {
	_, err := n.setDocument(d)
	return err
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
