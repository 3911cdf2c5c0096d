package parts

import (
	"context"
	"iter"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/internal/store/pulls"
	"github.com/warmlog/warmlog/message"
)

// Reads are the methods that read what consumers do not see: the raw log, and the queues of this store alone. Errors
// without a package are those of package warmlog.
type Reads interface {
	// Ends returns the offsets of the log. It is cheaper than warmlog.Store.Stats. A read-only store first looks for
	// new records of the writer.
	Ends() commitlog.Ends
	// Await waits until ready returns true. It calls ready at once, and after each change of Ends. It fails if ctx ends
	// or the store is closed.
	Await(ctx context.Context, ready func() bool) error
	// ReadRaw reads up to len(b) bytes of one segment, including records above the high watermark. The bytes may end
	// within a record. It returns 0 at the end of the log: see Await. It fails with ErrGone below the log, and with
	// ErrBeyond above it.
	//
	// Pages that it reads from disk do not stay in the page cache. Blocks of 256 KiB or more are fastest.
	ReadRaw(off int64, b []byte) (n int, err error)
	// FollowLog iterates over every record of the log from a physical offset on, and waits for new ones. That includes
	// deleted messages, cancelled timers, open transactions and the store's own records. A view is valid until the next
	// iteration, and empty beside an error. The errors are those of warmlog.Store.FollowFrom.
	FollowLog(ctx context.Context, from int64) iter.Seq2[*message.View, error]
	// IgnoreWatermark makes a read-only store show the records above the high watermark of its writer, too, for tools
	// that examine a log. Those records can still be truncated or lost. It does nothing in a writable store.
	IgnoreWatermark(ctx context.Context) error
	// Losses returns the parts of the log that are missing although retention has not deleted them.
	Losses(context.Context) ([]*message.CorruptionError, error)

	// QueueOffset returns the offset that a queue has at a physical offset: that of its first message there or above,
	// or its end. It fails with ErrBeyond if the log is not dispatched up to there, and with ErrUnknownQueue like
	// warmlog.Store.QueueBounds.
	QueueOffset(ctx context.Context, topic string, id int32, physical int64) (int64, error)
	// Numbering returns the offsets that the queues have at a physical offset, for AdoptNumbering in a [Follower] that
	// lacks the log below it. Queues that begin with 0, or that are deleted later in the log, are omitted. It fails
	// with ErrGone below the log, and with ErrBeyond above the high watermark.
	Numbering(ctx context.Context, at int64) ([]consumequeue.Start, error)

	// GetWith is warmlog.Store.Get with options. It takes a copy of the request, because a pointer that passes an
	// interface would move the caller's request to the heap.
	GetWith(ctx context.Context, req getmessage.Request, b *getmessage.Batch, o pulls.Options) error
	// LocalBounds and LocalMessages are warmlog.Store.QueueBounds and Messages without the archive. They wait for no
	// source. LocalMessages leaves out removed messages without a report.
	LocalBounds(ctx context.Context, topic string, id int32) (low, end int64, _ error)
	LocalMessages(ctx context.Context, topic string, id int32, from int64) iter.Seq2[*message.View, error]
	// Prefetch is the [remote.Prefetcher] of the store. It ignores errors, which the reader gets from its own pull.
	Prefetch(context.Context, remote.Position)
}
