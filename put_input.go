package warmlog

import (
	"fmt"
	"slices"

	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/trim"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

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
	b.commit, b.term = s.groups.EmptyRecord(), s.Replica().Term()
	b.inherited = make(inheritedKeys, len(ms)) // keys count as in any other Put
	return append(slices.Clip(ms), b.commit)
}
