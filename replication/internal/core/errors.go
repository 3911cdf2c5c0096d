package core

import (
	"errors"
	"fmt"
)

// Package replication exports these errors, and describes them.
var (
	ErrClosed     = errors.New("the node is closed")
	ErrIncomplete = errors.New("the log may be incomplete")
	ErrRefused    = errors.New("refused")
	ErrDiverged   = errors.New("the logs differ")
	ErrLeaseTaken = errors.New("the lease was not acquired")
	ErrNotInSync  = errors.New("the node is not in the in-sync set")
	ErrLeaseLost  = errors.New("the lease is lost")

	ErrNotRemovable = errors.New("the node cannot be removed")
)

// ErrUnknownNode is the [ErrNotRemovable] of a node that the leader does not know.
var ErrUnknownNode = fmt.Errorf("%w: the master knows no such name or address", ErrNotRemovable)

// KeepBoth ends the error for two logs that cannot be joined. No node can tell which one the operator needs: a master
// in the wrong directory refuses its slave just as a master refuses the slave of another group.
const KeepBoth = "either log may be the only copy of its messages: " +
	"keep both, and check the directories and addresses of both nodes"

// TooOldRemedy ends the errors for a node or voter that is too old.
const TooOldRemedy = "upgrade the group through release 0.8, or stop all nodes once and upgrade them together"

// ErrTooOld is the refusal of such a node. Both nodes report it.
var ErrTooOld = errors.New("one node runs a release before 0.8, which is too old to replicate with the other: " +
	TooOldRemedy)

// ErrDown is wrapped by the error of an [Ask] if the machine of the other node has refused the connection. That node
// does not run, whereas a silent one may only be cut off.
var ErrDown = errors.New("the node does not run")
