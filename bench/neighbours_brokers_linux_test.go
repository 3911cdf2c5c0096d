package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/backlog"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

// storeBroker is a store as a [backlog.Broker].
type storeBroker struct{ store *warmlog.Store }

func (s storeBroker) Send(ctx context.Context, m *message.Message) error {
	_, err := s.store.Append(ctx, m)
	return err
}

func (s storeBroker) End(ctx context.Context, queue int32) (int64, error) {
	end, err := s.store.QueueEnd(ctx, backlog.Topic, queue)
	if errors.Is(err, warmlog.ErrUnknownQueue) { // with -short, a new store has no messages before its first phase
		return 0, nil
	}
	return end, err
}

func (s storeBroker) Consume(
	ctx context.Context, group string, queue int32, from int64, use func(*message.View),
) error {
	req := getmessage.Request{Group: group, Topic: backlog.Topic, QueueID: queue}
	return consumeBatches(ctx, from, use, func(offset int64, batch *getmessage.Batch) error {
		req.Offset = offset
		return s.store.Pull(ctx, &req, batch)
	})
}

// nodeBroker is a node as a [backlog.Broker]. Its consumers commit each batch, and stay at this node.
type nodeBroker struct{ node *node.Node }

func (n nodeBroker) Send(ctx context.Context, m *message.Message) error {
	_, err := n.node.Append(ctx, m)
	return err
}

func (n nodeBroker) End(ctx context.Context, queue int32) (int64, error) {
	return storeBroker{n.node.Store()}.End(ctx, queue)
}

func (n nodeBroker) Consume(ctx context.Context, group string, queue int32, from int64, use func(*message.View)) error {
	return consumeBatches(ctx, from, use, func(offset int64, batch *getmessage.Batch) error {
		req := node.PullRequest{Group: group, Topic: backlog.Topic, QueueID: queue, Offset: offset, Wait: time.Minute}
		result, err := n.node.Pull(ctx, req, batch)
		if err != nil {
			return err
		}
		return n.node.Commit(backlog.Topic, group, queue, result.NextOffset)
	})
}

// consumeBatches pulls until the context ends. It fails if a message is skipped.
func consumeBatches(
	ctx context.Context, offset int64, use func(*message.View), pull func(int64, *getmessage.Batch) error,
) error {
	var batch getmessage.Batch
	defer batch.Release()
	for ctx.Err() == nil {
		if err := pull(offset, &batch); err != nil {
			return err
		}
		records := batch.Records()
		for i := range records {
			if got := records[i].QueueOffset(); got != offset {
				return fmt.Errorf("queue %d: received message %d instead of %d", records[i].QueueID(), got, offset)
			}
			use(&records[i])
			offset++
		}
	}
	return ctx.Err()
}
