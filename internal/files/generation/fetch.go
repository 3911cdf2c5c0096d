package generation

// FetchMode selects how a pull at a master waits for the records of a slave: see package remote.
type FetchMode uint8

const (
	// Patient waits for a limited time. It is the default.
	Patient FetchMode = iota
	// Impatient is for a reader with other queues. It mostly gets OffsetFoundNull at once for an expired message that
	// has not arrived. It then waits with Prefetch, on another goroutine.
	Impatient
	// Prefetch requests the records for a later pull, and waits for them for a limited time. It reads no record from
	// disk. Only MinOffset of its batch is of use, unless the status is OffsetFoundNull.
	Prefetch
)

// SetFetchMode sets the mode of a request.
func SetFetchMode(r Request, mode FetchMode) { r.ownMark().fetchMode = mode }

// FetchModeOf returns the value of [SetFetchMode].
func FetchModeOf(r Request) FetchMode { return r.ownMark().fetchMode }

// SetMissed notes that a pull with a batch needed records of a slave that were not requested yet.
func SetMissed(b Batch) { b.ownMarks().missed = true }

// TakeMissed reports whether [SetMissed] was called since the last call. The other queues of the reader then probably
// miss their records, too.
func TakeMissed(b Batch) bool {
	m := b.ownMarks()
	missed := m.missed
	m.missed = false
	return missed
}
