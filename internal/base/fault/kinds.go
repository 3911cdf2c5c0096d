package fault

import "time"

// Kind describes one sort of fault. docs/monitoring.md lists them.
type Kind struct {
	Name    string // for metrics and programs
	Message string // of the warning
	// Patience is the time after which the fault is lasting. It is longer than the same symptom in a healthy restart.
	Patience time.Duration
}

const (
	// refusalPatience is for a node that runs and says no. A change of roles causes that for a moment.
	refusalPatience = 3 * time.Second
	// restartPatience is for a node that is away.
	restartPatience = 10 * time.Second
)

// The kinds of faults of replication.
var (
	Refused      = Kind{"refused", "this node is refused", refusalPatience}
	Refusing     = Kind{"refusing", "a node is refused", refusalPatience}
	NoMaster     = Kind{"no-master", "this slave follows no master", restartPatience}
	NotAccepting = Kind{"not-accepting", "this master accepts no messages", restartPatience}
	// SlaveAbsent can wait longer, because the group works. If it does not, NotAccepting lasts before.
	SlaveAbsent = Kind{"slave-absent", "a slave does not follow this master", 3 * restartPatience}
	AcksLowered = Kind{"acks-lowered", "messages have fewer copies than configured", refusalPatience}
	// AcksNotRestored leaves time for a temporary lowering to end by itself.
	AcksNotRestored = Kind{"acks-not-restored", "a temporary lowering does not end", 3 * restartPatience}
	MessagesLost    = Kind{"messages-lost", "acknowledged messages were moved to quarantine", 0}
	// HistoryQuarantined is about records that the other nodes have deleted by their limits.
	HistoryQuarantined = Kind{"history-quarantined", "this node has started over; its older log is in quarantine", 0}
	// A lease repeats its requests itself, so each of its errors has lasted already.
	LeaseFailing  = Kind{"lease-failing", "requests to the lease fail", refusalPatience}
	LeaseDegraded = Kind{"lease-degraded", "the lease works with restrictions", 0}
)

// The kinds of faults of a broker.
var (
	NotRegistered = Kind{"not-registered", "not registered with a name server", restartPatience}
	// A former master gives up its id as soon as it learns of its successor.
	NameConflict  = Kind{"name-conflict", "two brokers have the same name and id", 1500 * time.Millisecond}
	NotForwarding = Kind{"not-forwarding", "writes do not reach the master", refusalPatience}
)
