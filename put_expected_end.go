package warmlog

import (
	"fmt"

	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/message"
)

// ConflictError is the error of an append whose messages cannot be at PutOptions.ExpectedEnd. Nothing was written. It
// is an [ErrConflict].
//
// A batch with unique keys succeeds only if all of it is new, or all of it is already stored at the expected end. So
// these cases are conflicts, too, and set UniqueKey:
//
//   - A key is taken by a message in another queue or at another offset, by a timer, or by a prepared message.
//   - Only some messages are duplicates. That includes a retry in which one message, such as that for an outbox, has no
//     key. Use PutOptions.UniqueKey for such a batch.
//   - The batch has the same key twice.
//   - The key of the batch is taken by a batch with another number of messages.
type ConflictError struct {
	Topic    string `json:"topic"`
	QueueID  int32  `json:"queueId"`
	Expected int64  `json:"expected"`
	// End is the offset after the last message of the queue. The last messages may still wait for the disk or the
	// slaves, and a crash can lose them: they are safe once a reader gets them. A master that does not know yet that
	// it was replaced reports the end of its own, outdated log.
	End int64 `json:"end"`
	// UniqueKey, unless it is empty, is a key of the batch that is taken, or that the batch has twice. The batch is no
	// retry of an append at Expected, and End may equal Expected. Do not send it again with the new end.
	UniqueKey string `json:"uniqueKey,omitempty"`
}

func (e *ConflictError) Error() string {
	text := fmt.Sprintf("append to %q/%d: the queue ends at %d, expected %d", e.Topic, e.QueueID, e.End, e.Expected)
	if e.UniqueKey == "" {
		return text
	}
	const format = "%s: the unique key %.300q is taken, and not by the same batch at that offset"
	return fmt.Sprintf(format, text, e.UniqueKey)
}

// Unwrap returns [ErrConflict].
func (e *ConflictError) Unwrap() error { return ErrConflict }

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
		if isSameQueue(m, ms[0]) && !isQueued(m) {
			return fmt.Errorf("%w: ExpectedEnd applies to %.300q/%d, but message %d does not enter that queue",
				ErrInvalid, ms[0].Topic, ms[0].QueueID, i)
		}
	}
	return nil
}

func isSameQueue(a, b *message.Message) bool { return a.QueueID == b.QueueID && a.Topic == b.Topic }

// isRetryAt reports whether a batch with duplicates repeats an append at an expected end. All its messages must be
// duplicates, and the originals of those for the first queue must follow each other from that end on.
func (b *appendBatch) isRetryAt(end int64, ms []*message.Message) bool {
	if b.keys.Duplicates != len(ms) || b.key != nil && len(b.key.originals) != len(ms) {
		return false
	}
	for i, m := range ms {
		if !isSameQueue(m, ms[0]) {
			continue
		}
		if !b.isOriginalAt(i, m, end) {
			return false
		}
		end++
	}
	return true
}

// isOriginalAt reports whether the original of message i is at an offset of the message's queue.
func (b *appendBatch) isOriginalAt(i int, m *message.Message, offset int64) bool {
	if b.key != nil {
		return b.key.originals[i].isAt(m.Topic, m.QueueID, offset)
	}
	return b.keys.IsDuplicateAt(i, m.QueueID, offset)
}

// refuseTakenKey fails like the appender does at an unexpected end, whatever the end is.
func (s *Store) refuseTakenKey(b *appendBatch) error {
	s.appender.Lock()
	defer s.appender.Unlock()
	b.expected.Actual = *b.records[0].Queue
	if b.expected.Actual == generation.Removed {
		return generation.ErrRemoved
	}
	return ErrConflict
}

// conflict describes the refusal of a batch that begins with a message.
func (b *appendBatch) conflict(first *message.Message) *ConflictError {
	e := &ConflictError{Topic: first.Topic, QueueID: first.QueueID, Expected: b.expected.End, End: b.expected.Actual}
	for i := range b.records {
		if _, isDuplicate := b.keys.Original(i); isDuplicate {
			v := message.ViewOf(b.records[i].Data)
			e.UniqueKey = string(v.UniqueKey())
			break
		}
	}
	return e
}
