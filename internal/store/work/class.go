package work

// Class decides which disk space a write may use, and whether it waits for replicas. The zero value is a write of the
// user. The methods of store, journal and group whose names end with As take a class, and their plain forms pass the
// zero value.
type Class struct {
	Origin Origin
	// ReplicasOptional is set for a write whose loss in a fail-over only repeats messages. Too few slaves do not refuse
	// it, and its wait succeeds without replicas that are missing or silent. Other refusals, such as that of a lost
	// lease, still apply.
	ReplicasOptional bool
}

// WithOrigin returns the class with another origin.
func (c Class) WithOrigin(o Origin) Class {
	c.Origin = o
	return c
}

// WithReplicasOptional returns the class with another value of ReplicasOptional.
func (c Class) WithReplicasOptional(isOptional bool) Class {
	c.ReplicasOptional = isOptional
	return c
}

// Origin is the reason for a write to the journal. It selects the limits that the write may ignore.
type Origin uint8

const (
	// New is a write of the user. All limits apply.
	New Origin = iota
	// Accepted is a write whose message the store has accepted before, so that Options.MaxBody does not apply.
	Accepted
	// Owed is like Accepted, and completes work whose disk space is set aside.
	Owed
	// Freeing is like Accepted, and precedes the deletion of a segment. It may use the headroom of the log.
	Freeing
	// Repeatable is a write without a message whose loss only repeats work, such as a lease or an acknowledgement.
	// Without disk space it is kept in memory, so that groups can drain a full disk.
	Repeatable
	// Last is like Accepted, for a dead letter in a queue that has no new messages for its group: see [Finisher].
	Last
)
