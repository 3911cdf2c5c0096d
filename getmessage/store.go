package getmessage

import (
	"context"

	"github.com/warmlog/warmlog/internal/files/memo"
	"github.com/warmlog/warmlog/internal/files/readahead"
	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/message"
)

// Mark is the place of a reader after its last Store.Pull, by which the next one notices that the queue was deleted or
// truncated since. The zero value is no place. Callers only copy it with its request: its content is the store's, and
// can change in any release.
type Mark = memo.Mark

func init() {
	memo.SetRecords = func(batch interface{ Records() []message.View }, records []message.View) {
		b := batch.(*Batch)
		b.records, b.released = records, false
	}
}

// Memo is what a store remembers in a batch from one pull to the next: the [Mark] of each reader, and which of several
// queues has the next turn. Callers leave it alone: its content is the store's, and can change in any release.
type Memo = memo.Batch

// Fetch selects how a pull uses the other nodes of a store's replication group. With the zero value a master fetches a
// backlog and expired messages from a slave, and waits for them for a limited time. A [Reader] without a store needs
// no other.
type Fetch struct {
	// Movable is for a consumer that can be sent to a slave. A master then fetches only expired messages for it, and no
	// backlog.
	Movable bool
	// Impatient is for a reader with other queues. It mostly gets OffsetFoundNull at once for an expired message that
	// has not arrived. It then waits with Prefetch, on another goroutine.
	Impatient bool
	// Prefetch requests the records for a later pull, and waits for them for a limited time. It reads no record from
	// disk. Only MinOffset of its batch is of use, unless the status is OffsetFoundNull.
	Prefetch bool
	// Relayed is for a pull that a slave makes for a reader at its master. It must not wait for other readers: a few
	// goroutines serve all of them, and the master soon gives up.
	Relayed bool
}

// storeLog is the [Log] of a store. It has sources of records besides the files.
type storeLog interface {
	// ReadAhead returns the cache for reads from disk, which all readers of the store share.
	ReadAhead() *readahead.Cache
	// Fetched returns the cache of the records from slaves and the archive.
	Fetched() *remote.Cache
	// AwaitRepair waits for the repair of the record at a physical offset, and reports whether to read it again.
	AwaitRepair(ctx context.Context, off int64) (again bool, err error)
	// AwaitsSource reports whether a node for which the group waits may still repair that record.
	AwaitsSource(off int64) bool
}
