package nodeproc

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/node"
)

// Batch is the result of a pull.
type Batch struct {
	Messages
	Last warmlog.Position // after the last message
}

// Put is an append with options.
type Put struct {
	Options  warmlog.PutOptions
	Messages []Message
	// Impatient makes the caller leave at once, instead of waiting for the disk and the slaves.
	Impatient bool
}

// Answer is the result of a [Put].
type Answer struct {
	Offsets []int64 // of the messages in their queues
	Moved   *warmlog.MovedError
	Error   string // any other one
}

// Pull reads up to so many messages from the offset of a group on. It waits briefly for the first one. Only a
// master answers.
func (p *Process) Pull(topic, group string, queue int32, messages int) (Batch, error) {
	return call[Batch](p, "Pull", Pull{Place{Topic: topic, Group: group, Queue: queue}, messages})
}

// Pull is the argument of [Service.Pull].
type Pull struct {
	Place
	MaxMessages int
}

func (s *Service) Pull(p Pull, b *Batch) error {
	var batch getmessage.Batch
	defer batch.Release()
	result, err := s.node.Pull(s.ctx, node.PullRequest{
		Topic: p.Topic, Group: p.Group, QueueID: p.Queue, Offset: node.Committed,
		MaxMessages: p.MaxMessages, Wait: 5 * time.Millisecond,
	}, &batch)
	if s.node.Status().Role != node.Master {
		return warmlog.ErrRole
	}
	if result.Lost > 0 {
		return fmt.Errorf("%d messages are lost", result.Lost)
	}
	for i, record := range batch.Records() {
		b.First = record.QueueOffset() - int64(i)
		b.Bodies = append(b.Bodies, string(record.Body()))
		b.Last = warmlog.Position{}.After(&record)
	}
	return err
}

// Put calls [node.Node.Put]. Its error means that the process has not answered.
func (p *Process) Put(put Put) (Answer, error) { return call[Answer](p, "Put", put) }

func (s *Service) Put(p Put, a *Answer) error {
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	if p.Impatient {
		cancel()
	}
	places, err := s.node.Put(ctx, p.Options, convert(p.Messages)...)
	for _, place := range places {
		a.Offsets = append(a.Offsets, place.QueueOffset)
	}
	if err != nil && !errors.As(err, &a.Moved) {
		a.Error = err.Error()
	}
	return nil
}
