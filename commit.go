package warmlog

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/pulls"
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

// Input names the message that a consumer group has processed: see PutOptions.Input.
type Input struct {
	Topic   string
	QueueID int32
	Group   string
	Offset  int64
}

func (in *Input) check() error {
	if !trim.IsQueueName(in.Topic, in.QueueID) || len(in.Group) > parts.MaxGroupBytes || in.Offset < 0 {
		const format = "%w: PutOptions.Input names no message of a group: offset %d of %.300q/%d for %.300q"
		return fmt.Errorf(format, ErrInvalid, in.Offset, in.Topic, in.QueueID, in.Group)
	}
	return nil
}

// asResults gives a batch the disk space of the results of an input, and returns its messages. A slave tells results
// from the messages of producers by the commit at their end, so a node that replicates adds one that moves no group.
func (s *Store) asResults(b *appendBatch, in *Input, ms []*message.Message) []*message.Message {
	input := &work.Position{Group: in.Group, Topic: in.Topic, QueueID: in.QueueID, Offset: in.Offset}
	b.class = work.Class{Origin: work.Progress, Input: input}
	if len(ms) == 0 || s.groups == nil || s.replicas.Load() == nil {
		return ms
	}
	b.commit, b.term = s.groups.EmptyRecord(), s.term()
	b.inherited = make(inheritedKeys, len(ms)) // keys count as in any other Put
	return append(slices.Clip(ms), b.commit)
}

// A consumer that copies the properties of its input also copies the unique key. That key identifies the input, so
// results that share it are not repeats of each other. The rest of this file tells such results from those that have a
// key in order to be left out: see PutOptions.Commit.
//
// That takes the keys of the input, and no append may wait for a read. So a batch with a commit and duplicates makes
// two attempts, like one with a batchKey. A batch without duplicates reads nothing.

// errInputUnread ends the first attempt.
var errInputUnread = fmt.Errorf("%w: perhaps by a copy", errOriginalUnread)

// inheritance tells when a result is stored although its key is taken. With the zero value it never is.
type inheritance uint8

const (
	// sharedKey: if an earlier result of its batch has taken it. The consumer has set UniqueKey to the key of an input
	// with several results. They are left out together if that input is processed again.
	sharedKey inheritance = iota + 1
	// copiedKey: always. The key came with the properties, or the input itself has taken it.
	copiedKey
)

// inheritedKeys has an element for each result of a batch.
type inheritedKeys []inheritance

// keeps is dedup.Batch.Keeps.
func (k inheritedKeys) keeps(result int, isTakenInBatch bool) bool {
	return k[result] == copiedKey || k[result] == sharedKey && isTakenInBatch
}

// readInheritedKeys compares the keys of results with those of their input. If a part of the input is gone, any key may
// be from there: a repeated result is better than a lost one.
func (s *Store) readInheritedKeys(ctx context.Context, c *Commit, results []*message.Message) inheritedKeys {
	type topicKey struct{ topic, key string }
	inputs, outputs := map[string]int{}, map[topicKey]int{}
	for _, m := range results {
		inputs[uniqueKeyOf(m)] = 0
		outputs[topicKey{m.Topic, uniqueKeyOf(m)}]++
	}
	isWhole := s.countKeys(context.WithoutCancel(ctx), c, inputs) // a consumer may stop its loop in its last batch
	all := make(inheritedKeys, len(results))
	for i, m := range results {
		switch key := uniqueKeyOf(m); {
		case isWhole && inputs[key] == 0:
		case m.UniqueKey == "" || m.Topic == c.Topic:
			all[i] = copiedKey
		case outputs[topicKey{m.Topic, key}] > inputs[key]:
			all[i] = sharedKey
		}
	}
	return all
}

// countKeys counts how many messages of a commit have each key of a map. It reports whether it could read all of them.
func (s *Store) countKeys(ctx context.Context, c *Commit, counts map[string]int) (isWhole bool) {
	var b getmessage.Batch
	defer b.Release()
	count := func() {
		for _, v := range b.Records() {
			if _, isWanted := counts[string(v.UniqueKey())]; isWanted {
				counts[string(v.UniqueKey())]++
			}
		}
	}
	req := getmessage.Request{Group: c.Group, Topic: c.Topic, QueueID: c.QueueID, Offset: c.From, Verify: true}
	for isWhole = true; req.Offset < c.To; req.Offset = b.NextOffset {
		req.MaxMessages = int(min(c.To-req.Offset, 1024))
		if _, err := s.get(ctx, &req, &b, pulls.Options{}); err != nil || b.NextOffset <= req.Offset {
			return false
		}
		isWhole = getmessage.Guard(count) == nil && isWhole && int64(len(b.Records())) == b.NextOffset-req.Offset
	}
	return isWhole
}

// uniqueKeyOf returns the key of a message, from its field or its last property of that name.
func uniqueKeyOf(m *message.Message) string {
	key := m.UniqueKey
	for _, p := range m.Properties {
		if p.Name == message.PropUniqueKey && p.Value != "" {
			key = p.Value
		}
	}
	return key
}
