package offsets

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/store/history"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/readers"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/progress"
)

// ReadsFunc reports whether a group will read a queue in which it has no offset, from the first message on.
type ReadsFunc func(Position) (bool, error)

// Lags returns the lag of each position. A group also has a lag in each further queue of its topics that has messages,
// and that it will read. Lags omits the queues that cannot be read, and returns the first such error beside the other
// lags.
func (t *Table) Lags(ctx context.Context, store *warmlog.Store, reads ReadsFunc) ([]progress.Lag, error) {
	var failure error
	fail := func(topic string, queue int32, err error) {
		if failure == nil {
			failure = fmt.Errorf("lags in queue %s/%d: %w", topic, queue, err)
		}
	}
	endOf := func(topic string, queue int32) (int64, bool) {
		if ctx.Err() != nil {
			return 0, false
		}
		end, err := store.QueueEnd(ctx, topic, queue)
		if err == nil || errors.Is(err, warmlog.ErrUnknownQueue) {
			return end, true
		}
		fail(topic, queue, err)
		return 0, false
	}
	lags := lagsOf(t.Current(), endOf)
	for i := 0; i < len(lags) && ctx.Err() == nil; i++ {
		if err := SkipRemoved(ctx, store, &lags[i]); err != nil {
			fail(lags[i].Topic, lags[i].QueueID, err)
		}
	}
	for p := range unlisted(lags, parts.Of(store).Queues.IDs) {
		lag := progress.Lag{Topic: p.Topic, Group: p.Group, QueueID: p.Queue}
		lag.End, _ = endOf(p.Topic, p.Queue)
		isRead, err := false, SkipRemoved(ctx, store, &lag)
		if err == nil && lag.Messages() > 0 {
			isRead, err = reads(p)
		}
		if err != nil {
			fail(p.Topic, p.Queue, err)
		} else if isRead {
			lags = append(lags, lag)
		}
	}
	return lags, cmp.Or(ctx.Err(), failure)
}

// lagsOf returns the lags at the offsets of a table. end returns the end of a queue, or false to omit the queue. It is
// called once for each queue.
func lagsOf(c *tables.Consumers, end func(topic string, queue int32) (int64, bool)) (lags []progress.Lag) {
	ends := map[consumequeue.Named]int64{} // negative: omitted
	for k, offset := range c.All() {
		queue := consumequeue.Named{Topic: k.Topic, ID: k.Queue}
		last, asked := ends[queue]
		if !asked {
			var known bool
			if last, known = end(k.Topic, k.Queue); !known {
				last = -1
			}
			ends[queue] = last
		}
		if last >= 0 {
			lag := progress.Lag{Topic: k.Topic, Group: k.Group, QueueID: k.Queue, Offset: offset, End: last}
			lags = append(lags, lag)
		}
	}
	return lags
}

// unlisted yields the queues in which a group has none of some lags, although it has one in their topic. idsOf returns
// the queues of a topic.
func unlisted(lags []progress.Lag, idsOf func(topic string) []int32) iter.Seq[Position] {
	return func(yield func(Position) bool) {
		isListed, groups := make(map[Position]bool, len(lags)), map[string][]string{}
		for _, l := range lags {
			isListed[Position{Topic: l.Topic, Group: l.Group, Queue: l.QueueID}] = true
			if all := groups[l.Topic]; len(all) == 0 || all[len(all)-1] != l.Group {
				groups[l.Topic] = append(all, l.Group)
			}
		}
		for _, topic := range slices.Sorted(maps.Keys(groups)) {
			ids := idsOf(topic)
			slices.Sort(groups[topic])
			for _, group := range slices.Compact(groups[topic]) {
				for _, id := range ids {
					if p := (Position{Topic: topic, Group: group, Queue: id}); !isListed[p] && !yield(p) {
						return
					}
				}
			}
		}
	}
}

// ReadersOf returns the readers with the offsets of some lags. Unlike the lags, it also has the implied ones.
func ReadersOf(lags []progress.Lag) readers.List {
	list := readers.List{}
	for _, l := range lags {
		list.Add(readers.Node, work.Position{Group: l.Group, Topic: l.Topic, QueueID: l.QueueID, Offset: l.Offset})
	}
	return list
}

// SkipRemoved takes the messages out of a lag that no consumer can get any more. The offset of a group passes them only
// with its next pull, and a group that is stopped would keep its lag after its queue was purged.
// Messages that only another node still has go on counting.
func SkipRemoved(ctx context.Context, store *warmlog.Store, lag *progress.Lag) error {
	if lag.Messages() == 0 { // saves idle queues the search for their beginning
		return nil
	}
	q, ok := parts.Of(store).Queues.Find(lag.Topic, lag.QueueID)
	if !ok {
		return nil
	}
	first, _, err := q.Bounds(ctx)
	if err == nil && lag.Offset < first {
		first, err = parts.Of(store).History.First(ctx, lag.Topic, lag.QueueID, 0, history.Anywhere, history.AskOnce)
	}
	if err == nil {
		lag.Offset = max(lag.Offset, min(first, lag.End))
	}
	return err
}
