package fault

import "time"

// Kind describes one sort of fault. docs/reference/conditions.md is generated from the comments of the kinds, so those
// address an operator.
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

// The kinds of faults of replication. SlaveAbsent has more patience because the group works, and AcksNotRestored
// because a temporary lowering needs time to end by itself. The kinds of the lease need little or none: a lease repeats
// its requests itself, so each of its errors has lasted already.
var (
	// Refused: another node refuses this one, or this node refuses its master. The two differ in name, id, secret, TLS,
	// segment size, version or log, or the master has too many slaves.
	// Remedy: Correct what the cause names. If the logs differ, see docs/backup.md#when-two-logs-differ.
	Refused = Kind{"refused", "this node is refused", refusalPatience}

	// Refusing: this node refuses another one, for one of the reasons of "refused". The fault ends when that node is
	// accepted, or 20 s after its last attempt.
	// Remedy: Correct what the cause names, or stop the other node.
	Refusing = Kind{"refusing", "a node is refused", refusalPatience}

	// NoMaster: this slave cannot follow its master, or no master is elected.
	// Remedy: Start the named node. If all nodes are slaves, promote one, or see
	// docs/replication.md#when-no-master-is-elected.
	NoMaster = Kind{"no-master", "this slave follows no master", restartPatience}

	// NotAccepting: this master accepts no messages, because it lacks slaves or its lease, or still waits for other
	// nodes after its start.
	// Remedy: Start the other nodes, and read their logs.
	NotAccepting = Kind{"not-accepting", "this master accepts no messages", restartPatience}

	// SlaveAbsent: a slave that this master knows does not follow it. The replication group still works, with one copy
	// less. If it does not, the master also has "not-accepting".
	// Remedy: Start the slave, or remove it: see docs/replication.md#moving-and-removing-nodes.
	SlaveAbsent = Kind{"slave-absent", "a slave does not follow this master", 3 * restartPatience}

	// SingleCopy: the replication group has several nodes, but no slave is in sync, and this master waits for none. The
	// messages that it acknowledges now are lost with its disk.
	// Remedy: Start the slaves and check that they reach the master's --ha, or remove them. To refuse messages instead,
	// set --in-sync (Options.Acks) to 1. See docs/replication.md#when-a-message-is-acknowledged.
	SingleCopy = Kind{"single-copy", "acknowledged messages have a single copy", restartPatience}

	// AcksLowered: the master waits for fewer slaves than its default or the --in-sync (Options.Acks) of a connected
	// node asks for, although enough slaves are in sync. So messages have fewer copies than intended.
	// Remedy: Raise the number with "warmlog in-sync", or restart the named nodes with the lower number.
	AcksLowered = Kind{"acks-lowered", "messages have fewer copies than configured", refusalPatience}

	// AcksNotRestored: the number of slaves that must have a message was lowered until they are in sync again, but they
	// do not catch up.
	// Remedy: Check the disks and the network of the slaves.
	AcksNotRestored = Kind{"acks-not-restored", "a temporary lowering does not end", 3 * restartPatience}

	// MessagesLost: this node has moved acknowledged messages to "warmlog/quarantine", because the present master lacks
	// them. The fault outlasts restarts.
	// Remedy: Move the named files out of the store, which ends the fault. Keep them if you need the messages.
	// See docs/replication.md#lost-messages.
	MessagesLost = Kind{"messages-lost", "acknowledged messages were moved to quarantine", 0}

	// HistoryQuarantined: this node was so far behind that it has started over with the log of another one, and has
	// moved its own log to quarantine. That may be the only copy of the older messages, which the other nodes have
	// deleted by their limits.
	// Remedy: Move the named files out of the store, which ends the fault. Keep the last backup of this node.
	HistoryQuarantined = Kind{"history-quarantined", "this node has started over; its older log is in quarantine", 0}

	// LeaseFailing: the voters or etcd refuse the requests of this node, or have not answered for several seconds.
	// Remedy: Check the voters with "warmlog voters", or check etcd. Also check the secret or the credentials.
	LeaseFailing = Kind{"lease-failing", "requests to the lease fail", refusalPatience}

	// LeaseDegraded: the lease still works, but a voter does not answer or is no member, or --lease names a member of
	// another etcd cluster.
	// Remedy: Start or replace that voter, or correct --lease. See docs/replication.md#changing-the-voters.
	LeaseDegraded = Kind{"lease-degraded", "the lease works with restrictions", 0}
)

// The kinds of faults of a broker. NameConflict needs little patience, because a former master gives up its id as soon
// as it learns of its successor.
var (
	// NotRegistered: a name server is unreachable or refuses this broker, so clients cannot find the broker there.
	// Remedy: Check --namesrv and --admin-file.
	NotRegistered = Kind{"not-registered", "not registered with a name server", restartPatience}

	// NameConflict: two broker groups have the same name, so clients reach either of them. At RocketMQ's name servers,
	// the fault ends only 45 s after the conflict.
	// Remedy: Consume the messages that the newer group has received, and then change its --broker-name.
	NameConflict = Kind{"name-conflict", "two brokers have the same name and id", 1500 * time.Millisecond}

	// NotForwarding: this slave forwards requests of clients to its master, and they do not arrive. The fault ends when
	// one does, or 45 s after the last attempt.
	// Remedy: Check the --advertise address of the master, and --admin-file.
	NotForwarding = Kind{"not-forwarding", "writes do not reach the master", refusalPatience}

	// MixedSubscriptions: the members of a consumer group subscribe to different messages of a topic, or some lack the
	// topic. No message is skipped: a queue stops before one that only other members want. This is normal during a
	// rolling change of the subscription, and ends with it.
	// Remedy: Give all members the same subscriptions, or give each subscription its own group.
	MixedSubscriptions = Kind{"mixed-subscriptions", "the members of a group disagree", refusalPatience}
)
