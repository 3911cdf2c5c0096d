package node

import (
	"log/slog"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/node/owner"
	"github.com/warmlog/warmlog/replication"
)

// Options configure a node. The zero value of each field selects its default. The zero Options are a node alone.
type Options struct {
	// ClientAddress is where clients reach this node, in a form that they understand. The other nodes name it in their
	// answers. It is required unless the node is alone.
	ClientAddress string
	// Zone is the location of this node. Consumers prefer a slave in their own zone: see [PullRequest]. A master that
	// fetches a backlog for its readers prefers a slave in this zone.
	Zone string
	// NoSlaveRead keeps consumers at the master, and refuses their pulls while this node is a slave. A master with it
	// fetches nothing, and no master fetches a backlog from a slave with it.
	NoSlaveRead bool

	// Forward lets any node take appends, trims, timers, changes of topics and the calls of workers. A slave passes
	// them to the master instead of returning a [*NotMasterError]. Package cluster sets it.
	//
	// Each such call, also one at the master, waits through a fail-over and while slaves are missing, until its context
	// ends. It takes effect exactly once, unless its error is [ErrUnknownOutcome]. The calls of [Node.Store] are not
	// forwarded, and neither are those of package group that do not say so.
	//
	// Each node refuses an invalid or oversized call itself, so give all nodes the same Store.MaxBody and
	// Store.Deduplication. A forwarded message gets the property __CALL#, which takes up to 51 bytes on the disk. It
	// counts for no limit of a message, a batch or the tables. The master must be a node of this package. It needs no
	// Forward itself.
	Forward bool

	// Store configures the store. The node sets Role. Retention.Readers is extended by the groups with offsets, so
	// Retention.KeepUnread keeps their unread messages.
	Store warmlog.Options
	// Replication connects the nodes. The default of Name is ClientAddress. Received gets only your own documents.
	// Their names must not be "leader", or begin with "about/" or "offsets/".
	Replication replication.Options

	// SaveInterval is the time between saves of the offsets. 0: 5 s. A crash repeats the messages since the last one.
	// [Node.FlushOffsets], resets and Close save them at once.
	//
	// Changed offsets are also sent to the other nodes twice a second, or 5 s after a transfer of 128 KiB or more. A
	// fail-over repeats the messages since the last transfer. A large table is sent as a whole only after a deletion or
	// a new epoch, after many changes, and at the latest a minute after a change.
	SaveInterval time.Duration
	// MaxOffsetBytes limits the offsets of all groups, as JSON. 0: 8 MiB, enough for 80,000 pairs of a group and a
	// queue, or more. The tables of all nodes together must stay below 256 MiB: see [Status].OffsetsUnshared.
	//
	// The node also remembers at least the last 10,000 deletions of groups and topics, so that an old table of another
	// node does not bring their offsets back. They do not count for the limit.
	MaxOffsetBytes int

	// RoleChanged is called with the first state of the node, and whenever its role, epoch or master changes. Calls
	// come one by one from a goroutine of the node, and can begin before Open returns. A state that lasts only a moment
	// may be omitted. RoleChanged must not close the node.
	RoleChanged func(State)
	// Logger receives messages for the operator, and is the default of Store.Logger and Replication.Logger. By default
	// nothing is logged. The handler runs in the background: see warmlog.Options.Logger.
	Logger *slog.Logger

	owned
}

// owned hides what package cluster adds to the options.
type owned = owner.Access
