package parts

import (
	"context"
	"time"

	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/internal/store/sources"
)

// Replication is what the packages of this module need of the replication.Node of a store, beyond its public methods.
type Replication interface {
	Epochs

	// StoreID returns the present ID of the store. A copy of another store gets a new one when it connects.
	StoreID() string
	// FormerNames returns the names that this store has had, and not those of a store that it is a copy of.
	FormerNames() []string
	// NameOfNode returns the name of the node with a name or an address, or else its argument.
	NameOfNode(node string) string
	// CheckRemoval returns an error if no majority of the voters answers. A master also checks that neither readers nor
	// that majority depend on the node with a name or an address.
	CheckRemoval(ctx context.Context, node string) error
	// AwaitOwnRemoval waits until this node is removed, also from the voters. The error is that of ctx.
	AwaitOwnRemoval(ctx context.Context) error

	// Supplier returns the slave with a name as a source of records, or nil if it has no connection for fetches.
	Supplier(name string) remote.Supplier
	// LastLink returns what the last connection of a slave has shown, if the slave has followed in this term.
	LastLink(name string) sources.Link
	// AwaitCopies waits until each slave that follows closely has the log up to a physical offset or is disconnected,
	// also if appends do not wait for slaves. The error is that of ctx.
	AwaitCopies(ctx context.Context, end int64) error
	// MayBeDeposed reports whether the slaves that this master misses may have elected another one.
	MayBeDeposed() bool

	// ShareDocument is replication.Node.SetDocument for the next version. It returns a refusal, and does not log it.
	ShareDocument(name string, data []byte) error
	// Outdated returns why this node may lack changes of a document that its master has made, or nil.
	Outdated(document string) error

	// WhyNotAccepting returns why appends fail at this node, in either role.
	WhyNotAccepting() string
	// WaitSuperseded waits until the node is no longer a master that accepts messages. The error is that of ctx.
	WaitSuperseded(ctx context.Context) error
	// WarnOfLoopback warns if only this machine can connect to the node, although an address of its group is remote.
	WarnOfLoopback(addresses ...string)
	// ServesRocketMQ reports whether the node admits slaves with RocketMQ's protocol.
	ServesRocketMQ() bool

	// TakeCalls makes the port of the node take calls.
	TakeCalls(Callees)
	// CallMaster connects to Callees.Master of the master, which may be this node, and returns when the connection has
	// ended. role ends when the node may have another master.
	CallMaster(ctx context.Context, use StreamFunc) (role context.Context, _ error)

	// BeginStop ends the readiness of the node. An elected master without a successor then waits while a slave is about
	// to become one, until ctx ends. Only the first call waits, and each returns how long that has taken.
	BeginStop(ctx context.Context) (waited time.Duration)
	// BeginClose is BeginStop for a caller without a limit of its own.
	BeginClose() (waited time.Duration)
}

// Epochs tells where the masters of a log have changed.
type Epochs interface {
	// History returns the newest epochs. The caller must not change them.
	History() positions.History
	// EpochEnd returns the physical offset at which the next epoch of this log begins, or false for the current one.
	EpochEnd(epoch int64) (physical int64, ended bool)
	// MayFollowLoss reports whether consumers may have offsets of messages that the log lacks in its last epoch.
	MayFollowLoss() bool
	// LastLoss returns the last epoch for which that holds, or else the first one that the log knows.
	LastLoss() int64
	// HasLossyFailOver reports whether that holds for an epoch of the log which a master has not begun by its restart.
	HasLossyFailOver() bool
	// AcceptedFrom returns the physical offset from which on this master has accepted messages, since it is ready.
	AcceptedFrom() (physical int64)
}
