package core

import "log/slog"

// Action is an output of [Core.Step].
type Action interface{ isAction() }

// Change is an action that changes the node itself, and can fail.
type Change interface {
	Action
	isChange()
}

type (
	action struct{}
	change struct{ action }
)

func (action) isAction() {}
func (change) isChange() {}

// Changes.
type (
	// Follow ends all connections that carry the log, makes the store a slave, and connects to the leader at an
	// address. In static mode the driver also tries the master that the options name.
	Follow struct {
		change
		Address string
	}
	// Stand ends all connections that carry the log, and makes the store a slave. Slaves that connect wait for Serve.
	Stand struct{ change }
	// Serve lets slaves copy the log. Continues is set if the log has every record that this node has ever sent.
	Serve struct {
		change
		Continues bool
	}
	// Open makes the store accept messages.
	Open struct{ change }
	// Pause makes it refuse further ones. Those that wait for slaves go on.
	Pause struct{ change }
	// Require sets the slaves that confirm records. With Reconnect it also ends their connections. The store stays
	// open, and new appends wait for the slaves to return.
	Require struct {
		change
		Quorum    Quorum
		Reconnect bool
	}
	// Truncate moves the records above a physical offset to quarantine. If Acknowledged is above To, producers were
	// told that the records up to there are stored. The driver then first records the loss for the operator.
	Truncate struct {
		change
		To, Acknowledged int64
	}
	// Clear deletes a log that has no records any more, with the numbering of its queues.
	Clear struct{ change }
	// Sync writes the log to disk.
	Sync struct{ change }
	// Save writes the state to disk.
	Save struct {
		change
		State State
	}
)

// Requests to other nodes and to the lease.
type (
	// Ask exchanges reports with the node at an address, within Config.DeadAfter.
	Ask struct {
		action
		Address string
		Survey  int // for the answer
	}
	// Copy gets the documents of the node at an address, and with Log makes this log equal to its. It ends without a
	// result at the next Follow or Stand.
	Copy struct {
		action
		Address string
		Log     bool
	}
	// Share sends the addresses of the slaves, by name, to all of them.
	Share struct {
		action
		Slaves map[string]string
	}
	// Disconnect ends the connection of the slave with a name.
	Disconnect struct {
		action
		Name string
	}
	// Acquire requests the lease, for a term above Epoch, if its state still has a revision. With Replace, the node
	// becomes the only member of the in-sync set.
	Acquire struct {
		action
		Member          Member
		Epoch, Revision int64
		Replace         bool
	}
	// Renew extends the lease, within a time. With Probe the driver waits if the disk hangs, so that the lease of such
	// a leader expires.
	Renew struct {
		action
		Lease  Lease
		Within Time
		Probe  bool
	}
	// Store replaces the in-sync set.
	Store struct {
		action
		Lease   Lease
		Members []Member
	}
	// Release ends the lease.
	Release struct {
		action
		Lease Lease
	}
)

// Answers to the driver.
type (
	// Refuse rejects the event of this step. For the first Observed it means that the node cannot start.
	Refuse struct {
		action
		Err error
	}
	// Done ends a request.
	Done struct {
		action
		Request Request
		Err     error
	}
	// Notice is a line for the operator's log.
	Notice struct {
		action
		Level   slog.Level
		Message string
		Attrs   []slog.Attr
	}
)

// Request is a kind of request of the operator. The driver runs one of each kind at a time.
type Request uint8

// The kinds of requests.
const (
	ToPromote Request = iota
	ToHandOver
	ToRemove
	ToLeave
)
