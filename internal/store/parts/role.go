package parts

// Node is the node that a store belongs to.
type Node interface {
	// RefuseAsSlave returns a warmlog.ErrRole that names the master. It is called with locks of the store held.
	RefuseAsSlave() error
}

// RefuseAsSlave returns the error for a change that the store refuses because it is a slave. The store of a node names
// the master in it. Any other store returns plain.
func (p *Parts) RefuseAsSlave(plain error) error {
	if p.Node == nil {
		return plain
	}
	return p.Node.RefuseAsSlave()
}
