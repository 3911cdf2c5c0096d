package getmessage

// Cause is the reason why a waiter was woken.
type Cause uint8

const (
	// Arrived: a message that the filter may match became visible.
	Arrived Cause = iota
	// Changed: the answer to the pull may be different now. The offset is outside the queue, the queue was
	// truncated or rebuilt, the store has another role, or a file cannot be read.
	Changed
	// TimedOut: the deadline has passed.
	TimedOut
	// Deleted: the queue was deleted.
	Deleted
	// Closed: the store was closed.
	Closed
)

// String returns the cause in a word.
func (c Cause) String() string {
	return [...]string{"arrived", "changed", "timed-out", "deleted", "closed"}[c]
}

// Woken is the argument of the callback of Store.Register.
type Woken struct {
	Cause Cause
	// Offset is the queue offset to pull from: the requested one or, after Arrived and TimedOut, a
	// later one if the filter rejects all messages between them.
	Offset int64
}
