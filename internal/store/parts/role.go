package parts

// Node is the node that a store belongs to.
type Node interface {
	// RefuseAsSlave returns a warmlog.ErrRole that names the master. It is called with locks of the store held.
	RefuseAsSlave() error
	// ReplaceStandby closes the scheduler that the node has opened for itself, if any, and calls a function that opens
	// one for the user. The node opens none in between.
	ReplaceStandby(open func() error) error
}

// StandbyAccess is embedded in the options of a scheduler. It adds no exported name to them.
type StandbyAccess struct{ isStandby bool }

func (a *StandbyAccess) setStandby() { a.isStandby = true }

// SetStandby marks a *schedule.Options as those of the scheduler that a node opens for itself.
func SetStandby(o interface{ setStandby() }) { o.setStandby() }

// IsStandby reports whether options have that mark.
func IsStandby(a StandbyAccess) bool { return a.isStandby }

// RefuseAsSlave returns the error for a change that the store refuses because it is a slave. The store of a node names
// the master in it. Any other store returns plain.
func (p *Parts) RefuseAsSlave(plain error) error {
	if p.Node == nil {
		return plain
	}
	return p.Node.RefuseAsSlave()
}
