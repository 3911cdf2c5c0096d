package work

import "github.com/warmlog/warmlog/internal/files/reserve"

// Origin is the kind of a write: the reason why it is made. Its [Rule] has the limits that apply to it.
type Origin uint8

const (
	// New adds messages of the user, or work that waits.
	New Origin = iota
	// Urgent is a small record that an operator asks for, such as a change of a topic.
	Urgent
	// Releasing empties a queue, deletes a group, or takes a group out of the oldest segment: see [Exit].
	Releasing
	// Copy appends accepted work again although no segment has to be deleted.
	Copy
	// Progress is a change that the user makes to a group, such as an extension or a forwarded message.
	Progress
	// Accepted is like Progress, with a message that the store has accepted before, such as a dead letter.
	Accepted
	// Repeatable is like Progress, without a message. Its loss only repeats work, as that of a lease or an
	// acknowledgement does.
	Repeatable
	// Partial is a trim, a seek or a deletion that lets no segment go yet. There can be any number of them.
	Partial
	// Erasing deletes keys of tables. Their disk space is set aside: see [TableCosts].
	Erasing
	// Passing is a trim, a seek or a deletion that brings the deletion of a segment closer, such as a trim out of the
	// oldest one, or the save of the progress that allows it.
	Passing
	// Owed completes work whose disk space is set aside, such as the delivery of a timer.
	Owed
	// Saving writes the progress that was kept in memory.
	Saving
	// Freeing appends accepted work again, because retention is about to delete its segment.
	Freeing
)

// Rule says what the writes of an origin may do.
type Rule struct {
	// room returns the disk space that the ledger admits. nil: the ledger refuses nothing.
	room func(space) int64
	// access is how much the write may take of the space that the store keeps allocated. All includes the headroom.
	access reserve.Access

	// IgnoresRefuseAbove is set if Retention.RefuseAbove does not apply. Neither does Options.MaxBody in JournalTopic.
	IgnoresRefuseAbove bool
	// IgnoresMaxBody is set if the store has accepted the message before, perhaps with other options. Options.MaxBody
	// does not apply in any topic, and the properties are made to fit: see [FitAccepted].
	IgnoresMaxBody bool
	// StaysInMemory is set if the journal applies the write without a record on a full disk.
	StaysInMemory bool
	// AwaitsSync is set if the journal syncs the log instead of failing at Options.MaxUnsynced. Such writes come in
	// bursts of any size.
	AwaitsSync bool
}

const yes, no = true, false

// rules is the one place that decides which write may do what. As a disk fills, it stops the origins in this order, but
// Partial still has the allowance after the others have taken the last free byte. A refused write with a Class.Input
// gets another attempt: see drain.go.
//
// A write has access to the reserve only if that is sized for all writes of its origin, or if its room bounds them. So
// records that free nothing never take the space of those that do.
var rules = [...]Rule{
	//          room, access, IgnoresRefuseAbove, IgnoresMaxBody, StaysInMemory, AwaitsSync
	New:        {space.ofProducers, reserve.None, no, no, no, no},
	Copy:       {space.ofProducers, reserve.None, yes, yes, no, yes},
	Progress:   {space.ofConsumers, reserve.None, yes, no, no, no},
	Accepted:   {space.ofConsumers, reserve.None, yes, yes, no, no},
	Repeatable: {space.ofConsumers, reserve.None, yes, yes, yes, no},
	Partial:    {space.ofConsumers, reserve.Allowance, yes, no, no, no},
	Erasing:    {nil, reserve.Allowance, yes, no, no, no},
	Urgent:     {nil, reserve.None, yes, no, no, no},
	Passing:    {nil, reserve.Trims, yes, no, no, no},
	Saving:     {space.ofSaves, reserve.All, yes, yes, no, yes},
	Owed:       {nil, reserve.All, yes, yes, no, no},
	Releasing:  {nil, reserve.All, yes, no, no, no},
	Freeing:    {nil, reserve.All, yes, yes, no, yes},
}

// Rule returns the origin's row of the table. The caller must not change it.
func (o Origin) Rule() *Rule { return &rules[o] }
