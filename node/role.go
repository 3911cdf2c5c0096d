package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/node/lifecycle"
	"github.com/warmlog/warmlog/internal/node/router"
	"github.com/warmlog/warmlog/replication"
)

// Role is the part that a node has among the others.
type Role string

// The roles of a node.
const (
	Slave    Role = "slave"    // copies the log of the master, or waits for a master
	Starting Role = "starting" // a master that does not accept messages yet
	Master   Role = "master"   // accepts messages while it has enough slaves
)

// Member identifies a node.
type Member struct {
	Name    string `json:"name"`    // Options.Replication.Name
	Address string `json:"address"` // Options.ClientAddress
}

func memberOf(info router.Info) Member { return Member{Name: info.Name, Address: info.ClientAddress} }

// State is the place of a node among the others.
type State struct {
	Role Role `json:"role"`
	// Epoch grows with each change of the master.
	Epoch int64 `json:"epoch"`
	// Master is this node, the node that it follows, or the last master that it knows. It is zero if there is none.
	Master Member `json:"master"`
}

// Status describes a node for operators and clients.
type Status struct {
	State
	Self Member `json:"self"`
	// Others are the nodes that this one has learned of since it was opened, by name. They may be dead.
	Others []Member `json:"others,omitempty"`
	// Sources are the nodes that keep older messages for the others, by name. This node can be one of them.
	Sources []Source `json:"sources,omitempty"`
	// OffsetsUnsaved is set while saving the offsets fails. The log has the error.
	OffsetsUnsaved bool `json:"offsetsUnsaved,omitempty"`
	// OffsetsUnshared is set while the offsets are too large for the other nodes. The log has the error.
	OffsetsUnshared bool `json:"offsetsUnshared,omitempty"`
	// Replication describes the connections, and how far each slave is behind.
	Replication replication.Status `json:"replication"`
}

// Status returns the current status. Store().Health() reports the conditions of the store.
func (n *Node) Status() Status {
	status := Status{
		State:           stateOf(n.lifecycle),
		Self:            n.self,
		OffsetsUnsaved:  n.offsets.Unsaved(),
		OffsetsUnshared: n.lifecycle.OffsetsUnshared(),
		Replication:     n.replication.Status(),
	}
	for _, info := range n.router.Known() {
		if info.Name != "" && info.Name != status.Self.Name && !slices.Contains(status.Replication.Removed, info.Name) {
			status.Others = append(status.Others, memberOf(info))
		}
	}
	for _, source := range n.router.Sources() {
		status.Sources = append(status.Sources, Source{Name: source.Name, Start: source.Start})
	}
	slices.SortFunc(status.Others, func(a, b Member) int { return cmp.Compare(a.Name, b.Name) })
	return status
}

func stateOf(l *lifecycle.Node) State {
	role := Slave
	if l.Router().Leads() {
		role = Master
	} else if l.Replication().IsMaster() {
		role = Starting
	}
	return State{Role: role, Epoch: l.Replication().Epoch(), Master: memberOf(l.Router().Master())}
}

// wrongRole returns the error for a change that the store has refused as a slave.
func (n *Node) wrongRole() error {
	if n.replication.IsMaster() {
		return replication.ErrStarting
	}
	return &NotMasterError{Master: memberOf(n.router.Master())}
}

// forStore is a node as its store sees it.
type forStore struct{ node *Node }

// RefuseAsSlave is wrongRole for calls of the node's store. Its error is always a warmlog.ErrRole.
func (f forStore) RefuseAsSlave() error {
	err := f.node.wrongRole()
	if errors.Is(err, warmlog.ErrRole) {
		return err
	}
	return fmt.Errorf("%w: %w", warmlog.ErrRole, err)
}

// Ready waits until this node is a master that accepts messages and commits. That includes the slaves that
// Options.Replication.Acks or its default demands, so open them before you wait.
//
// At the deadline of ctx, the error wraps context.DeadlineExceeded, and says what the node has waited for.
//
// For the role alone, read [Node.Status] or set Options.RoleChanged. Replication().Ready waits for the role.
//
// With [Options].Forward no call needs Ready, and it is the same as [Node.Sync]: it returns at a slave, too.
func (n *Node) Ready(ctx context.Context) error {
	if n.calls.Forwards {
		return n.Sync(ctx)
	}
	return n.lifecycle.AwaitAppends(ctx)
}

// Promote makes a slave the master. It does not wait for the slaves that appends need: [Node.Ready] does. Without force
// it does nothing at a master. The former master becomes a slave as soon as it reaches a node that knows of the
// promotion, whatever its options say. [replication.Node.Promote] describes what it does until then, when a promotion
// fails, and the effect of force.
//
// A slave that has missed a fail-over and then started over cannot check the offsets from before that fail-over. It
// sets them to 0 until it has its master's table. If it is promoted in that moment, these groups get messages again.
func (n *Node) Promote(ctx context.Context, force bool) error { return n.lifecycle.Promote(ctx, force) }

// Readiness returns nil if the next node of a rolling restart may stop: this one is in sync, and its voter, if it has
// one, votes. Otherwise it returns the reason. It is the answer of /readyz. Unlike [Node.Ready] it also succeeds at a
// slave, and does not wait for that state. See [replication.Node.Readiness].
func (n *Node) Readiness(ctx context.Context) error {
	err := n.replication.Readiness(ctx)
	return cmp.Or(n.lifecycle.CheckOpen(), err)
}

// SetAcks changes the number of slaves that must have a message. The number belongs to the group, so a promoted slave
// keeps it. For a slave that will return, use [Node.LowerAcks] instead. See [replication.Node.SetAcks].
func (n *Node) SetAcks(ctx context.Context, acks int) error {
	if err := n.lifecycle.CheckOpen(); err != nil {
		return err
	}
	return n.replication.SetAcks(ctx, acks)
}

// LowerAcks lowers the number of slaves that must have a message, until enough are in sync again. Call it with 0 to let
// a master go on whose only slave is lost. See [replication.Node.LowerAcks].
func (n *Node) LowerAcks(ctx context.Context, acks int) error {
	if err := n.lifecycle.CheckOpen(); err != nil {
		return err
	}
	return n.replication.LowerAcks(ctx, acks)
}

// HandOver lets another node with the same lease become the master, before a planned stop. It first sends the offsets,
// and waits like [Node.Close] for their confirmation. The next master also gets the receipts and acknowledgements of
// work queues. This node stays open as a slave.
// [replication.Node.HandOver] describes when a hand-over fails or does nothing.
func (n *Node) HandOver(ctx context.Context) error { return n.lifecycle.HandOver(ctx) }

// reportStates returns a lifecycle.Options.Watch that calls report for each new state, until the node closes.
func reportStates(report func(State)) func(*lifecycle.Node) {
	var reported State
	return func(l *lifecycle.Node) {
		if state := stateOf(l); state != reported && l.CheckOpen() == nil {
			reported = state
			report(state)
		}
	}
}
