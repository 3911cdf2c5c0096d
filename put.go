package warmlog

import (
	"context"
	"fmt"

	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/message"
)

// PutOptions are the options of one [Store.Put]. The zero value appends without a condition, with the store's
// durability.
type PutOptions struct {
	// Durability of these messages. In a Flushed store all messages are flushed.
	Durability Durability
	// ExpectedEnd, unless it is nil, is the offset that the first message must get. If its queue ends elsewhere,
	// nothing is written, and the error is a [*ConflictError]. All messages must be for that queue. A new queue ends at
	// 0.
	//
	// The end counts every message in the log, also one that readers do not see yet. So of several appends that expect
	// the same end, at most one is stored, even if it fails while it waits for the disk or the slaves.
	ExpectedEnd *int64
	// Commit, unless it is nil, makes the messages the results of a consumer. The batch also moves its group, so a crash
	// or a fail-over keeps both or neither. If the group is not at Commit.From any more, nothing is written, and the
	// error is a [*MovedError]. So of several consumers that have read the same messages, only one stores its results.
	// There may be no results. Only the store of a node has groups: any other returns [ErrInvalid].
	//
	// After an error the commit may have taken effect, but never without its results. Call Put again, or go on reading at
	// the offset of the group. Results may exceed Retention.RefuseAbove, because they let their input go.
	Commit *Commit
}

// ConflictError is the error of an append whose queue does not end at PutOptions.ExpectedEnd. Nothing was written. It
// is an [ErrConflict].
type ConflictError struct {
	Topic    string `json:"topic"`
	QueueID  int32  `json:"queueId"`
	Expected int64  `json:"expected"`
	// End is the offset after the last message of the queue. The last messages may still wait for the disk or the
	// slaves, and a crash can lose them: they are safe once a reader gets them.
	End int64 `json:"end"`
}

func (e *ConflictError) Error() string {
	return fmt.Sprintf("append to %q/%d: the queue ends at %d, expected %d", e.Topic, e.QueueID, e.End, e.Expected)
}

// Unwrap returns [ErrConflict].
func (e *ConflictError) Unwrap() error { return ErrConflict }

// Put appends messages one after the other, and returns their places once all are durable and enough replicas have
// them. It is the general append: [Store.Append], [Store.AppendWith] and [Store.AppendAll] are its short forms.
//
// The batch is atomic, also across queues. Readers see all of its messages or none, and a crash, a power cut, a
// fail-over or [ErrFailed] keeps all or none. Together the messages must be smaller than a segment. If one is refused,
// none is appended. With [Options].Deduplication, the duplicates among them are left out: see [Appended].Duplicate.
//
// After an error the messages may be stored in two cases:
//
//   - After [ErrFailed] they may be in the log, even without places: their sync can fail after the write.
//   - If another error comes with places, the messages are in the log, and can still become durable and visible. Only
//     the wait has failed: ctx has ended, or too few replicas have confirmed them. No read or search finds them yet.
//
// To retry safely, give each message a UniqueKey, or set ExpectedEnd: see docs/exactly-once.md. After all other errors,
// such as [ErrInvalid], [ErrConflict], [ErrMoved], [ErrNoSpace], [ErrBusy], [ErrRole] and [ErrClosed], this call has
// written nothing, and no offset is used up.
func (s *Store) Put(ctx context.Context, o PutOptions, ms ...*message.Message) ([]Appended, error) {
	b := batches.Get().(*appendBatch)
	defer b.giveBack()
	if o.ExpectedEnd != nil {
		if err := checkExpected(*o.ExpectedEnd, ms); err != nil {
			return nil, err
		}
		b.expected = &generation.Expectation{End: *o.ExpectedEnd}
	}
	if o.Commit != nil {
		return s.putWithCommit(ctx, b, o, ms)
	}
	if err := s.submit(ctx, b, o.Durability, nil, ms...); err != nil || len(ms) == 0 {
		return nil, err
	}
	return s.awaitPlaces(ctx, b, o.Durability, len(ms))
}

// awaitPlaces waits for a written batch, and returns the places of its first messages.
func (s *Store) awaitPlaces(ctx context.Context, b *appendBatch, d Durability, messages int) ([]Appended, error) {
	all := make([]Appended, messages)
	held, err := s.commitAll(ctx, b.end, b.replicas, d)
	for i := range all {
		all[i] = b.result(i)
		all[i].Replicas = held
	}
	return all, err
}

// checkExpected returns an error unless an expected end can apply to messages.
func checkExpected(end int64, ms []*message.Message) error {
	if end < 0 {
		return fmt.Errorf("%w: ExpectedEnd is %d, must not be negative", ErrInvalid, end)
	}
	if len(ms) == 0 {
		return fmt.Errorf("%w: ExpectedEnd needs a message", ErrInvalid)
	}
	for i, m := range ms {
		if m == nil {
			return m.Validate(false)
		}
		if m.Topic != ms[0].Topic || m.QueueID != ms[0].QueueID || !isQueued(m) {
			return fmt.Errorf("%w: ExpectedEnd applies to %.300q/%d, but message %d does not enter that queue",
				ErrInvalid, ms[0].Topic, ms[0].QueueID, i)
		}
	}
	return nil
}

// isQueued reports whether a message gets an entry in its queue.
func isQueued(m *message.Message) bool {
	t := m.SysFlag & message.SysFlagTransactionMask
	return t == 0 || t == message.SysFlagCommit
}
