// Package history finds offsets among all messages that the readers of a master can get. The oldest of them may have
// expired at the master, and come from a slave: see package remote.
//
// Invariant: it reads those messages with ordinary pulls, so it finds no others than a reader gets. It has no state.
package history

import (
	"context"
	"fmt"

	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/internal/files/timesearch"
	"github.com/warmlog/warmlog/internal/store/view"
	"github.com/warmlog/warmlog/message"
)

// History searches the queues of a store. While a slave that may have older messages does not answer, a search waits
// until its context ends. Do not call it with a lock held, except for [History.HasOlder].
type History struct {
	Queues  *view.Queues
	Fetched *remote.Cache // nil unless the store belongs to a node
	// Get is warmlog.Store.Get.
	Get func(context.Context, *getmessage.Request, *getmessage.Batch) error
}

// HasOlder reports whether a slave may have messages of a queue that have expired here. It does not wait.
func (h *History) HasOlder(ctx context.Context, topic string, id int32) bool {
	return h.Fetched.Offers(ctx, remote.Name{Topic: topic, QueueID: id}, remote.Expired)
}

// First returns the offset of the first message of a queue that a reader can get, or 0 for an unknown queue.
func (h *History) First(ctx context.Context, topic string, id int32) (int64, error) {
	q, ok := h.Queues.Find(topic, id)
	if !ok {
		return 0, nil
	}
	first, _, err := q.Bounds(ctx)
	if err != nil || first == 0 || !h.HasOlder(ctx, topic, id) {
		return first, err
	}
	var b getmessage.Batch
	defer b.Release()
	err = h.read(ctx, q, -1, &b)
	return min(first, b.MinOffset), err
}

// read pulls the message at an offset.
func (h *History) read(ctx context.Context, q view.Queue, off int64, b *getmessage.Batch) error {
	request := getmessage.Request{Topic: q.Topic(), QueueID: q.ID(), Offset: off, MaxMessages: 1}
	for {
		generation.Forget(b)
		if err := h.Get(ctx, &request, b); err != nil {
			return fmt.Errorf("ask a slave for the oldest messages: %w", err)
		}
		if b.Status != getmessage.OffsetFoundNull || b.Decision.Reason != getmessage.NextExpired {
			return nil
		}
	}
}

// OffsetByTime is warmlog.Store.OffsetByTime. Among the messages of a slave it assumes that the clock was not set back.
func (h *History) OffsetByTime(ctx context.Context, q view.Queue, t int64, bound consumequeue.Bound) (int64, error) {
	own, err := q.OffsetByTime(ctx, t, bound)
	if err != nil {
		return 0, err
	}
	older, err := h.olderThan(ctx, q, own, (*message.View).StoreTimestamp)
	switch {
	case err != nil || older.Min == own:
		return own, err
	case bound == consumequeue.Lower:
		return older.Lower(t, t)
	}
	older.Max++ // the first message of this log can be the result
	return older.Upper(t, t)
}

// OffsetAt returns the offset of the first message at or above a physical offset, or else the end of the queue.
func (h *History) OffsetAt(ctx context.Context, q view.Queue, physical int64) (int64, error) {
	own, err := q.OffsetAt(ctx, physical)
	if err != nil {
		return 0, err
	}
	older, err := h.olderThan(ctx, q, own, (*message.View).PhysicalOffset)
	if err != nil {
		return 0, err
	}
	return older.Lower(physical, physical)
}

// olderThan returns the search among the messages of a slave that continues one in this log. It is empty unless own,
// the result so far, is the first offset of this log.
func (h *History) olderThan(
	ctx context.Context, q view.Queue, own int64, key func(*message.View) int64,
) (older timesearch.Search, err error) {
	older = timesearch.Search{Min: own, Max: own, TimeAt: func(off int64) (int64, bool, error) {
		return h.keyAt(ctx, q, off, key)
	}}
	if !h.HasOlder(ctx, q.Topic(), q.ID()) {
		return older, nil
	}
	low, _, err := q.Bounds(ctx)
	if err == nil && own <= low {
		older.Min, err = h.First(ctx, q.Topic(), q.ID())
	}
	older.Min = min(older.Min, own)
	return older, err
}

// Physical returns the physical offset of the message at a queue offset. ok is false if it is removed or corrupt.
func (h *History) Physical(ctx context.Context, q view.Queue, off int64) (physical int64, ok bool, err error) {
	return h.keyAt(ctx, q, off, (*message.View).PhysicalOffset)
}

func (h *History) keyAt(
	ctx context.Context, q view.Queue, off int64, key func(*message.View) int64,
) (value int64, ok bool, err error) {
	var b getmessage.Batch
	defer b.Release()
	if err := h.read(ctx, q, off, &b); err != nil || b.Status != getmessage.Found || b.NextOffset != off+1 {
		return 0, false, err
	}
	err = getmessage.Guard(func() { value = key(&b.Records()[0]) })
	return value, err == nil, err
}
