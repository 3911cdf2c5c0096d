package replication

import (
	"errors"
	"fmt"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/replication/internal/core"
)

var (
	// ErrClosed: the node is closed.
	ErrClosed = core.ErrClosed

	// ErrStarted: the store has another node. Close that first.
	ErrStarted = errors.New("the store has a replication node that is not closed")

	// ErrNotHeld: too few slaves confirmed a message within Options.AckTimeout. It is in the log, and they
	// may get it later. The error also wraps the reason why the wait has ended, such as that of the context.
	ErrNotHeld = errors.New("not held by enough slaves in time")

	// ErrTooFew: fewer slaves follow closely than Options.Acks. Nothing was written.
	ErrTooFew = parts.ErrTooFew

	// ErrStarting: the master does not accept messages yet, because a replica may have messages that it lacks. Nothing
	// was written.
	ErrStarting = errors.New("the master does not accept messages yet")

	// ErrIncomplete: the log of this node may lack messages that others have. See [Options].Replicas and AcceptLoss.
	ErrIncomplete = core.ErrIncomplete

	// ErrNotRemovable: [Node.Remove] has refused, and changed nothing. The error has the reason.
	ErrNotRemovable = core.ErrNotRemovable

	// errRefused: the other node refuses the connection. The error has its reason.
	errRefused = core.ErrRefused
	// errDiverged: two logs differ at an offset where they should be equal. Nothing was changed.
	errDiverged = core.ErrDiverged
	// errWire: received bytes violate the protocol.
	errWire = errors.New("broken frame")

	errGone = commitlog.ErrGone

	errClosedSlave = fmt.Errorf("%w: the store is a slave, and %w", warmlog.ErrRole, ErrClosed)
)

// refusedHere returns the errRefused with which a node ends a connection that it has opened.
func refusedHere(reason error) error { return fmt.Errorf("%w by this node: %w", errRefused, reason) }
