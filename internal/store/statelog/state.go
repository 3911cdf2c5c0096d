package statelog

import (
	"context"
	"errors"

	"github.com/cespare/xxhash/v2"

	"github.com/warmlog/warmlog/message"
)

// State is what the records of one queue build. Its reader calls one method at a time.
type State interface {
	// Restore returns to the snapshot, or to the empty state. It returns a physical offset below which the state then
	// has all records. It is called before the first record, and whenever applied records no longer count.
	Restore(ctx context.Context) (from int64)
	// Apply applies a record, which is valid only during the call. Some records can come again, in their order, and
	// must then lead to the same state. After an [ErrMalformed] the record is skipped; after another error it comes
	// again.
	Apply(*message.View) error
	// Snapshot captures the state, which has all records up to a mark and maybe later ones. It returns the function
	// that saves it, or nil if that is not needed. That function runs without the reader's lock, once the log is on
	// disk.
	Snapshot(Mark) (save func(context.Context) error)
}

// Settler is a state that collects records in [State.Apply], because it is cheaper to take many at once.
type Settler interface {
	// Settle is called after each restore or run of confirmed records, before the state counts as current. All skipped
	// records lie below a physical offset, which is 0 if there are none.
	Settle(ctx context.Context, skippedEnd int64)
}

// Undoer is a state whose snapshot can have records that a truncation removes, and cannot be rebuilt without them.
type Undoer interface {
	// Undo is called before the log is truncated at a physical offset, and can still read the records there. It takes
	// them out of the snapshot. An error prevents the truncation.
	Undo(ctx context.Context, off int64) error
}

// Preparer is a state that takes steps of its own around [Reader.CatchUp]. [Log.Save] calls it instead of the reader.
type Preparer interface {
	Prepare(context.Context) error
}

// Sharer is a state that the node sends to the others as a document, and that can do so at once.
type Sharer interface {
	// Share replaces the document by the present state. It is called without the reader's lock.
	Share()
}

// ErrMalformed is the error of a record whose checksum is right, but whose body no store has written.
var ErrMalformed = errors.New("malformed record")

// Mark tells how far a state has its records.
type Mark struct {
	End  int64    // the state has all records below this physical offset
	Last RecordID // that ends there; zero if none was applied since State.Restore
}

// RecordID identifies a record, also among those that other logs have at its place. A snapshot that names its last
// record counts only in a log that has that record: see [Reader.Has].
type RecordID struct {
	Offset   int64  `json:"offset"` // in its queue
	Physical int64  `json:"physical"`
	Stored   int64  `json:"stored"` // ms since 1970
	Hash     uint64 `json:"hash"`   // of the body
}

// IDOf returns the ID of a record.
func IDOf(v *message.View) RecordID {
	return RecordID{v.QueueOffset(), v.PhysicalOffset(), v.StoreTimestamp(), xxhash.Sum64(v.Body())}
}
