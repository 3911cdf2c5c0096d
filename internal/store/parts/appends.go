package parts

import (
	"context"

	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// Appended is a warmlog.Appended, which has the comments. Each of the two converts to the other.
type Appended struct {
	QueueOffset    int64
	PhysicalOffset int64
	Size           int32
	StoreTimestamp int64
	Replicas       int
	QueueID        int32
	Duplicate      bool
}

// Master is what replication adds to the functions of SetReplicas.
type Master interface {
	// NeedsReplicas reports whether held would wait for another store with the next record.
	NeedsReplicas() bool
	// Commits reports whether held also syncs the log. If so, BeginCommit has the present log synced without a wait.
	Commits() bool
	BeginCommit()
	// AskReplicas asks the other stores whether this one is still their master. After wait has returned nil, no other
	// master had accepted a record at the time of the question. It fails like held.
	AskReplicas() (wait func(context.Context) error)
}

// Appends are the methods for the writers at a master. Errors without a package are those of package warmlog.
type Appends interface {
	// Term is warmlog.Replica.Term.
	Term() int64
	// Lead is warmlog.Store.SetRole for a master that shows its log only up to a physical offset, or as far as it did.
	// Its queues continue after the hidden records.
	Lead(ctx context.Context, limit int64) error
	// Writable returns why the store cannot append messages now, or nil: it has failed, its disk is full, the rest of
	// the disk is set aside for accepted work, the log cannot create its next segment, or checkpoints are blocked.
	Writable() error

	// SetReplicas makes appends depend on other stores with the same log. admit is called before anything is written,
	// with any lock of the store held, and can refuse the append. held waits until enough stores have the log up to a
	// physical offset, and returns their number. If it fails, the append returns the error and the place of the
	// message. Put calls held after the local sync, unless the master commits. An asynchronous append calls it in
	// parallel with the sync and again after it.
	//
	// A nil admit ends the dependence, a nil held waits for no store, and master may be nil. All are called
	// concurrently.
	SetReplicas(admit func() error, held func(ctx context.Context, end int64) (int, error), master Master)
	// ReplicasRefusal returns why replication admits no append now, or nil.
	ReplicasRefusal() error
	// AdmitContext is called before the write of a call that then waits for it, and returns the context for the rest
	// of the call. It fails if ctx has ended and a slave would have to confirm the write.
	AdmitContext(ctx context.Context) (context.Context, error)

	// AppendAsync is warmlog.Store.PutAsync for one message, and allocates nothing. It differs in two ways:
	//
	//   - If the message is refused, done is called before AppendAsync returns, and so before earlier callbacks.
	//   - With 64 MiB in flight, it waits for the disk and the replicas, but never for callbacks. So done must not
	//     block.
	//
	// With isFlushed the message is synced also in a Written store. done may be nil.
	AppendAsync(m *message.Message, isFlushed bool, done func(Appended, error))
	// InCallback reports whether a callback of an asynchronous append is the caller.
	InCallback() bool

	// Submit is warmlog.Store.Put in two steps, for a caller that orders its appends with a lock. After an error other
	// than ErrFailed nothing was written. wait waits for durability and replicas. It takes the class of its own
	// caller, which may only depend on the write. Both fail with ErrRole in another term.
	//
	// A Flushed store syncs the write also without a call of wait. One of the origin work.Repeatable is in the file
	// when Submit returns, and its sync begins within 10 ms. That of any other begins at once.
	Submit(
		ctx context.Context, class work.Class, term int64, ms ...*message.Message,
	) (at []Appended, wait func(context.Context, work.Class) error, err error)
	// FindDuplicate returns nil unless deduplication is on, and the unique key of a valid message is taken. It is for
	// callers of Submit, which looks for no duplicates itself.
	FindDuplicate(*message.Message) *Duplicate
	// SubmitDeletion is warmlog.Store.DeleteTopic in the two steps of Submit. It returns the physical offset after its
	// records. The caller must call wait, and may call it again after an error.
	SubmitDeletion(ctx context.Context, d work.Deletion) (end int64, wait func(context.Context) error, err error)
	// TrimToCount appends the trims that leave each queue of a topic a number of messages, in a term. It does not wait
	// for them.
	TrimToCount(ctx context.Context, term int64, topic string, count int64) error

	// Flush waits until the log is on disk up to a physical offset, or up to its end.
	Flush(ctx context.Context, to int64) error
	// AwaitHeld waits until the log is on disk up to a physical offset, and enough replicas have it.
	AwaitHeld(ctx context.Context, end int64) error
	// StopAppends begins a planned stop: appends fail with ErrClosed from now on. It saves the progress of groups, and
	// returns the end of the log once replicas can read up to there.
	StopAppends(context.Context) (end int64, _ error)

	// SetCompactor sets the function that raises the keep point of the journal, or removes it with nil. A master's
	// retention calls it with the end of a segment that it would delete, and with 0 in each run. forced is set if the
	// segment has not reached its age. The function may call the store, except for Retain and FlushArchive.
	SetCompactor(f func(ctx context.Context, below int64, forced bool) error) error
	// IsPausedByUser reports whether the user has set Options.PauseRetention, and has not resumed retention yet.
	IsPausedByUser() bool
}
