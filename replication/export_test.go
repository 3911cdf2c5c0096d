package replication

// BlockStateWrites makes writes of the state file hang, until the returned function is called.
func (n *Node) BlockStateWrites() (unblock func()) {
	n.state.mu.Lock()
	return n.state.mu.Unlock
}
