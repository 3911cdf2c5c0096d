package warmlog

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/store/history"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/record"
	"github.com/warmlog/warmlog/internal/store/trim"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// Commit moves a consumer group past the messages that it has processed, in one atomic batch with the results: see
// PutOptions.Commit. The result of a pull at a node has the one that belongs to it.
//
// The zero Commit, and one whose To is its From, move nothing. They cannot have results, which a retry would repeat.
type Commit struct {
	// Topic and QueueID name the queue that the group has read.
	Topic   string
	QueueID int32
	Group   string
	// From is the offset that the consumer has read from. The group must still be there, or have no offset in the
	// queue. It may also be before messages that no reader can get any more, or that the last pulls at this node have
	// passed without a record.
	From int64
	// To is the offset after the last processed message, which is usually the NextOffset of the pull.
	To int64
	// Last identifies the message before To: Position{}.After(&record). It is optional, but set it if a consumer can
	// outlive the node that it has read from. Other messages may have the same offsets after a fail-over, and without
	// Last the node only notices that until a consumer of the group has pulled again.
	Last Position
	// Skipped is the number of messages between Last and To, which a filter has rejected or which are corrupt.
	Skipped int64
	// Mark is that of the pull. If it is outdated, the commit fails. It applies only if its offset is To.
	Mark Mark `json:",omitzero"`
}

// MovedError is the error of a commit that has had no effect, because its group is not where the consumer has left it.
// Another consumer has committed, or a reset, a fail-over or a deletion has moved the group. Read again from Offset on.
// It is an [ErrMoved].
type MovedError struct {
	Topic   string `json:"topic"`
	QueueID int32  `json:"queueId"`
	Group   string `json:"group"`
	Offset  int64  `json:"offset"` // at which the group continues
}

func (e *MovedError) Error() string {
	const format = "commit of group %q in %q/%d: the group was moved, and must read again from offset %d"
	return fmt.Sprintf(format, e.Group, e.Topic, e.QueueID, e.Offset)
}

// Unwrap returns [ErrMoved].
func (e *MovedError) Unwrap() error { return ErrMoved }

func (c *Commit) check() error {
	var fault string
	switch {
	case !trim.IsQueueName(c.Topic, c.QueueID):
		fault = fmt.Sprintf("Topic and Commit.QueueID name no queue: %.300q/%d", c.Topic, c.QueueID)
	case c.Group == "" || len(c.Group) > parts.MaxGroupBytes:
		fault = fmt.Sprintf("Group %.300q must have 1 to %d bytes", c.Group, parts.MaxGroupBytes)
	case c.Skipped < 0:
		fault = fmt.Sprintf("Skipped is %d, must not be negative", c.Skipped)
	case c.Last != (Position{}) && c.Last.next != c.To-c.Skipped:
		fault = fmt.Sprintf("Last is before offset %d, but To is %d with %d skipped", c.Last.next, c.To, c.Skipped)
	default:
		return nil
	}
	return fmt.Errorf("%w: Commit.%s", ErrInvalid, fault)
}

// checkOffsets returns an error unless the commit leads forward from an offset.
func (c *Commit) checkOffsets() error {
	switch {
	case c.From < 0:
		return fmt.Errorf("%w: Commit.From is %d, must not be negative: use the Commit of the pull", ErrInvalid, c.From)
	case c.To < c.From:
		return fmt.Errorf("%w: Commit.To is %d, must be above From, which is %d", ErrInvalid, c.To, c.From)
	}
	return nil
}

// putWithCommit is the rest of Put for a batch with a commit. The record of the commit is the last one of the batch.
func (s *Store) putWithCommit(
	ctx context.Context, b *appendBatch, o PutOptions, ms []*message.Message,
) (placed []Appended, err error) {
	c := o.Commit
	isEmpty := c.From == c.To && c.From >= 0
	if isEmpty && len(ms) > 0 {
		return nil, fmt.Errorf("%w: Commit.To is its From, %d: results need input to commit", ErrInvalid, c.From)
	}
	if err := c.check(); err != nil && *c != (Commit{}) {
		return nil, err
	}
	if s.groups == nil {
		return nil, fmt.Errorf("%w: Commit needs consumer groups, which only the store of a node has", ErrInvalid)
	}
	if isEmpty {
		return nil, nil
	}
	b.term = s.Replica().Term() // first: the commit is checked against the log of this term
	b.class.Origin = work.Repeatable
	if len(ms) > 0 {
		input := &work.Position{Group: c.Group, Topic: c.Topic, QueueID: c.QueueID, Offset: c.From}
		b.class = work.Class{Origin: work.Progress, Input: input}
	}
	commit := parts.Commit{
		Topic: c.Topic, Group: c.Group, Queue: c.QueueID, From: c.From, To: c.To,
		Mark:   positions.Sealed(c.Mark).Open(),
		Fault:  c.checkOffsets(),
		Verify: func() (bool, error) { return s.verifyLast(ctx, c) },
		First: func(offset int64) (int64, error) {
			ctx := context.WithoutCancel(ctx)
			return s.history.Brief().First(ctx, c.Topic, c.QueueID, offset, history.Fetchable, history.WaitIfUnsure)
		},
	}
	err = s.groups.Commit(ctx, commit, parts.Batch{
		HasMessages: len(ms) > 0,
		IsFlushed:   s.flushes(o.Durability),
		Write: func(record *message.Message) (int64, error) {
			b.commit = record
			all := append(slices.Clip(ms), record)
			err := s.submit(ctx, b, o.Durability, nil, all...)
			if errors.Is(err, errInputUnread) {
				b.dropRecords()
				b.inherited = s.readInheritedKeys(ctx, c, ms)
				err = s.submit(ctx, b, o.Durability, nil, all...)
			}
			return b.end, err
		},
		Wait: func() (err error) {
			placed, err = s.awaitPlaces(ctx, b, o.Durability, len(ms))
			return err
		},
	})
	return placed, err
}

// verifyLast implements parts.Commit.Verify. A message that has expired or is corrupt proves nothing. One that the
// queue does not show is not the consumer's: the queue may have another one by the time that its end is checked.
func (s *Store) verifyLast(ctx context.Context, c *Commit) (isProven bool, err error) {
	if c.Last.isBare() {
		return false, nil
	}
	q, err := s.queue(ctx, c.Topic, c.QueueID)
	if errors.Is(err, ErrUnknownQueue) {
		return false, ErrMoved
	} else if err != nil {
		return false, err
	}
	end, err := q.End(ctx)
	if err != nil {
		return false, s.explained(err)
	}
	if c.To > end {
		return false, ErrMoved
	}
	v, err := q.Reader().Read(ctx, c.Last.next-1)
	switch {
	case record.IsAbsent(err):
		return false, nil
	case err != nil:
		return false, s.explained(err)
	case anchorOf(v).anchor != c.Last.anchors[0]:
		return false, ErrMoved
	}
	return c.Skipped == 0, nil // the messages after Last may be others
}
