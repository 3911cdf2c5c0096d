package work

import "context"

// Origin is the reason for a write to the journal. It selects the limits that the write may ignore. It travels in the
// context, because the public methods between its source and the store have no parameter for it.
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

type originKey struct{}

// WithOrigin returns a context for writes of an origin.
func WithOrigin(ctx context.Context, o Origin) context.Context {
	return context.WithValue(ctx, originKey{}, o)
}

// OriginOf returns the origin of [WithOrigin], or New.
func OriginOf(ctx context.Context) Origin {
	o, _ := ctx.Value(originKey{}).(Origin)
	return o
}
