package parts

import (
	"context"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/store/retention"
	"github.com/warmlog/warmlog/message"
)

// Groups is the owner of the offsets of consumer groups, which only the store of a node has. The store calls it without
// a lock of its own, except for that of a run of retention.
type Groups interface {
	retention.Progress

	// ReadBy is like Read, for a reader that names its group, unless the node itself reads for it. It is also called
	// for a read without messages, and read may be nil.
	ReadBy(p positions.Key, read *generation.Generation, from, to int64)
	// Read is called before a reader that names no group gets the messages between two offsets of a queue.
	Read(read *generation.Generation, from, to int64)
	// HasOffsetUpTo reports whether a group has an offset in a queue, which is not above another one.
	HasOffsetUpTo(topic, group string, queue int32, offset int64) bool
	// Commit carries out a commit of warmlog.Store.Put.
	Commit(ctx context.Context, c Commit, batch Batch) error
	// EmptyRecord returns the record of a commit that changes nothing.
	EmptyRecord() *message.Message
	// RecordAll appends the changes of the offsets that the log of a term lacks, or else saves them in another way.
	RecordAll(ctx context.Context, term int64) error
	// WithdrawDeletions undoes what some tombstones without a record have done to the offsets, and calls takeBack.
	WithdrawDeletions(abandoned []consumequeue.Deletion, takeBack func() error) error
}

// MaxGroupBytes limits the name of a consumer group.
const MaxGroupBytes = 255

// Commit is a warmlog.Commit with valid names.
type Commit struct {
	Topic, Group string
	Queue        int32
	From, To     int64
	Mark         positions.Mark
	// Fault is nil unless the offsets are invalid. The refusal then also tells where the group is, so that a consumer
	// that has made the commit of its first pull or of a moved one by hand gets on.
	Fault error
	// First returns an offset of the queue, or that of the first message that a reader can get if that is higher.
	First func(offset int64) (int64, error)
	// Verify reports whether the consumer is known to have the message that the queue has before To. It fails with
	// warmlog.ErrMoved if the consumer has another one.
	Verify func() (isProven bool, err error)
}

// Batch is the append that carries a commit.
type Batch struct {
	HasMessages bool // besides the record of the commit
	IsFlushed   bool
	// Write appends the messages and a record, all or none. It returns the physical offset after the record.
	Write func(record *message.Message) (end int64, err error)
	// Wait waits until they have their durability, and enough replicas have them.
	Wait func() error
	// AwaitEarlier is Wait for the records of other calls up to a physical offset, in a call that has written nothing.
	// An asynchronous call does not wait.
	AwaitEarlier func(end int64) error
}
