package replication

import (
	"cmp"
	"context"
	"fmt"

	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/files/remote"
)

// ErrRecovering is the same error as [ErrStarting].
//
// Deprecated: Use [ErrStarting].
var ErrRecovering = ErrStarting

// moveDeprecated moves the deprecated field to its successor.
func (o *Options) moveDeprecated() error {
	if o.InSyncBytes < 0 {
		return fmt.Errorf("Options.InSyncBytes is %d, must not be negative", o.InSyncBytes)
	}
	o.MaxBehind = cmp.Or(o.MaxBehind, o.InSyncBytes)
	return nil
}

// fillDeprecated sets the deprecated field of each slave.
func (s *Status) fillDeprecated(maxBehind int64) {
	for i, slave := range s.Slaves {
		s.Slaves[i].InSync = slave.Connected && slave.Behind != nil && *slave.Behind <= maxBehind
	}
}

// Enough waits until the master accepts messages and at least Options.Acks slaves follow closely.
//
// Deprecated: Use [Node.WaitForSlaves].
func (n *Node) Enough(ctx context.Context) error { return n.WaitForSlaves(ctx) }

// Leads reports whether the node is the master.
//
// Deprecated: Use [Node.IsMaster].
func (n *Node) Leads() bool { return n.IsMaster() }

// Resigned waits until the node is no longer a master that accepts messages.
//
// Deprecated: Use [Node.WaitSuperseded].
func (n *Node) Resigned(ctx context.Context) error { return n.WaitSuperseded(ctx) }

// History returns the newest epochs, in an internal type. The caller must not change them.
//
// Deprecated: Use [Node.Status] for the present epoch, and [Node.EpochEnd] for an earlier one.
func (n *Node) History() positions.History { return n.newestEpochs() }

// Outdated returns why this node may lack changes of a document that its master has made.
//
// Deprecated: There is no successor. It serves the broker's retention.
func (n *Node) Outdated(document string) error { return n.outdated(document) }

// Supplier returns the slave with a name as a source of records, in an internal type, or nil.
//
// Deprecated: Use package node, whose master fetches from its slaves by itself.
func (n *Node) Supplier(name string) remote.Supplier { return n.supplier(name) }
