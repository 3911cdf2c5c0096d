package core

import "time"

// Time is the time since an origin that the driver chooses. It is positive, and never goes back.
type Time = time.Duration

// Event is an input of [Core.Step].
type Event interface{ apply(*Core) }

// Observed has the facts that change with each append, and tells that time has passed. The core keeps Slaves until the
// next one.
type Observed struct {
	// Min, End and Visible are the ends of the log and its high watermark. Whole is the end of its last whole batch.
	Min, End, Whole, Visible int64
	Full                     bool  // the store refuses producers
	Failed                   error // the store refuses all changes
	Buffered                 bool  // the store has accepted records that will follow End

	// Linked is set while a follower has a connection on which it was welcomed. It has promised that leader not to
	// begin an epoch before Promised.
	Linked   bool
	Promised Time
	Slaves   []Slave // the connected slaves of a leader
	// Neighbours are the addresses of the nodes beside the voters of the lease, for a node with Config.Init.
	Neighbours []string
}

// Slave is the connection of a follower with its leader.
type Slave struct {
	Member
	Held int64 // physical offset up to which it has acknowledged the log; -1: unknown
	// Since is when it connected, Heard when it sent something last, and Promised the end of its promise.
	Since, Heard, Promised Time
	// Echo is when the leader has sent the last frame that the slave has answered.
	Echo Time
}

// Events from other nodes.
type (
	// Heard is the report of a node that has connected, or has refused a connection.
	Heard struct{ Report }
	// Joining is the report of a node that wants to follow this leader. It may unless the step returns a [Refuse].
	Joining struct{ Report }
	// Welcomed is the offer of a leader, or of the node of a [Copy]. The copy continues unless the step returns a
	// [Refuse].
	Welcomed struct {
		Name, Address string
		Copy          bool
		Epochs        Epochs
		// The records above Keep are of an abandoned epoch. The other log is sent from From on, and ends at End.
		Keep, From, End int64
		StartOver       bool // this log is replaced
		Term            Term
		Policy          Policy
		Removals        Removals
		Flush           bool // acknowledgements count once the records are on disk
	}
	// Listed has the addresses of the slaves of the group, by name, as a leader has shared them.
	Listed struct{ Slaves map[string]string }
	// Foreign announces records from a master with RocketMQ's protocol, from a physical offset on.
	Foreign struct{ From int64 }
	// Cloned tells that another node has the ID of this store. The store gets a new one.
	Cloned struct{}
)

// Results of actions.
type (
	// Answered is the result of an [Ask].
	Answered struct {
		Address string
		Survey  int // that of the Ask
		Report  Report
		Err     error // wraps ErrRefused if the node runs, but does not cooperate
	}
	// Copied is the result of a [Copy].
	Copied struct {
		Address string
		Report  *Report // of the other node when the copy began; nil: unknown
		// Contained is set if the bytes have shown that the other log is a part of this one, whatever its epochs are.
		Contained bool
		Err       error
	}
	// Watched is a state of the lease. The driver delivers each change.
	Watched struct{ Cluster }
	// Held tells that the holder of the lease in an epoch runs, because it has renewed its term or outlasted a TTL. The
	// driver of a node with State.Copied delivers it for the holder in its first Watched.
	Held struct{ Epoch int64 }
	// Acquired is the result of an [Acquire].
	Acquired struct {
		Lease Lease
		Err   error
	}
	// Renewed is the result of a [Renew].
	Renewed struct {
		Lease Lease
		Err   error
	}
	// Stored is the result of a [Store].
	Stored struct {
		Epoch int64
		Err   error
	}
	// Released is the end of a [Release], with any result.
	Released struct{}
	// Failed reports a change that has failed, and the state that is on disk.
	Failed struct {
		State State
		Err   error
	}
)

// Requests of the operator. The core answers Promote, HandOver, Remove and Leave with a [Done].
type (
	// Promote asks the node to take over.
	Promote struct {
		Force  bool
		Master string // the address at which the options expect the master
	}
	// Cancel abandons a promotion that has not begun its epoch.
	Cancel struct{ Err error }
	// SetAcks replaces Config.Acks, and the number of the group in the next epoch of this node.
	SetAcks struct{ Acks int }
	// LowerAcks lowers the number of the group in the next epoch of this node, until enough slaves are in sync. If the
	// number is that low already, Expected returns instead. The step returns a [Refuse] if Acks is above both.
	LowerAcks struct{ Acks, Expected int }
	// Demote makes the node a slave of the master that its options name.
	Demote struct{}
	// HandOver asks an elected leader to let another member lead.
	HandOver struct{}
	// Remove asks a leader to remove the node with a name or an address from the group. With IfSilent it refuses a node
	// that is connected, and one that only seemed to be gone returns with its next connection.
	Remove struct {
		Node     string
		IfSilent bool
	}
	// Leave prepares the node for its end.
	Leave struct{}
	// Closed tells that the node has ended, and that its whole log is on disk.
	Closed struct{}
)

// Cluster is the state of the lease.
type Cluster struct {
	Revision int64
	Epoch    int64   // the number of the last term
	Leader   *Member // nil: there is none
	InSync   []Member
	// Inherited is set while Epoch and InSync may be out of date: see inherited.go.
	Inherited bool
}

// Lease is the lease of one term.
type Lease struct {
	Epoch int64 // the number of the term
	Until Time
	Key   int64 // for the driver
}
