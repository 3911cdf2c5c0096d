package broker

import (
	"context"
	"errors"
	"math"
	"strconv"
	"sync"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication"
)

// scheduleGroup is the consumer group of delayed messages: the broker itself. Source: MixAll.
const scheduleGroup = "SCHEDULE_CONSUMER"

// delay redirects a message with a delay level to the queue of that level. Source: HookUtils.transformDelayLevelMessage.
func (b *Broker) delay(m *message.Message) {
	level, err := strconv.Atoi(property(m.Properties, message.PropDelay))
	if err != nil || level <= 0 {
		return
	}
	level = min(level, len(b.o.DelayLevels))
	m.Properties = withProperty(withProperty(withProperty(m.Properties, message.PropDelay, strconv.Itoa(level)), propRealTopic, m.Topic), propRealQueue, strconv.Itoa(int(m.QueueID)))
	m.Topic, m.QueueID = message.ScheduleTopic, int32(level-1)
}

// deliverDelayed appends delayed messages to their topics when they are due, until ctx ends: those of a level in order,
// and each at least once. The progress is saved with the tables and sent to slaves.
func (b *Broker) deliverDelayed(ctx context.Context) {
	levels := map[int32]bool{}
	for i := range b.o.DelayLevels {
		levels[int32(i+1)] = true
	}
	for _, q := range b.store.Queues() { // earlier options may have had more levels
		if q.Topic == message.ScheduleTopic && q.ID < math.MaxInt32 {
			levels[q.ID+1] = true
		}
	}
	var group sync.WaitGroup
	for level := range levels {
		group.Go(func() { b.deliverLevel(ctx, level) })
	}
	group.Wait()
}

func (b *Broker) deliverLevel(ctx context.Context, level int32) {
	if at := b.firstUndelivered(ctx, level); at != b.tables.delayed(level) {
		b.tables.setDelayed(level, at)
	}
	var batch getmessage.Batch
	defer batch.Release()
	waited := int64(0) // messages below this offset are due, whatever their time is
	for ctx.Err() == nil {
		req := getmessage.Request{CheckAll: true, Group: scheduleGroup, Topic: message.ScheduleTopic, QueueID: level - 1, Offset: b.tables.delayed(level)}
		if err := b.store.Get(ctx, &req, &batch); err != nil {
			b.o.Logger.Warn("reading delayed messages failed, retrying", "level", level, "error", err)
			pause(ctx, time.Second)
			continue
		}
		due, left := b.dueMessages(&batch, level, &waited)
		next, err := batch.NextOffset, error(nil)
		switch {
		case len(due) > 0:
			next, err = b.deliver(ctx, due)
		case left > 0:
			next = req.Offset
		case req.Offset > batch.MaxOffset:
			next = batch.MaxOffset // NextOffset can be 0, and all messages would be delivered again
		}
		unread := req.Offset < batch.MaxOffset
		batch.Release() // deleted segments stay on disk as long as a batch refers to them
		switch {
		case next != req.Offset:
			b.tables.setDelayed(level, next)
		case left > 0:
			pause(ctx, left)
		case err != nil || unread:
			pause(ctx, time.Second)
		default:
			if _, err := b.store.Wait(ctx, &req); err != nil {
				pause(ctx, time.Second)
			}
		}
	}
}

// dueMessages returns the messages of a batch that are due, and the time until the next one is.
func (b *Broker) dueMessages(batch *getmessage.Batch, level int32, waited *int64) (due []message.View, left time.Duration) {
	delay := b.o.DelayLevels[min(int(level), len(b.o.DelayLevels))-1]
	for i := range batch.Records() {
		v := &batch.Records()[i]
		left := time.Until(time.UnixMilli(v.StoreTimestamp()).Add(delay))
		if left <= 0 || v.QueueOffset() < *waited {
			continue
		}
		if left > delay { // the clock was set back: wait for the delay once, without it
			left, *waited = delay, batch.MaxOffset
		}
		return batch.Records()[:i], left
	}
	return batch.Records(), 0
}

// deliver appends messages to their topics, in order. It returns the offset of the first one that is left. Source:
// ScheduleMessageService.
func (b *Broker) deliver(ctx context.Context, due []message.View) (next int64, err error) {
	first := due[0].QueueOffset()
	next = first
	results, appended, deletions := make(chan error, len(due)), 0, b.store.Deletions()
	for i := range due {
		if m := b.restoreDelayed(&due[i], deletions); m != nil {
			err = b.appendDelayed(m, results)
			if err != nil && !errors.Is(err, warmlog.ErrInvalid) {
				b.o.Logger.Warn("delivering a delayed message failed, retrying", "topic", m.Topic, "error", err)
				break
			}
			if err == nil {
				appended++
			} else { // it would fail again
				b.o.Logger.Error("a delayed message is invalid and is not delivered", "topic", m.Topic, "offset", due[i].PhysicalOffset(), "error", err)
				err = nil
			}
		}
		next = due[i].QueueOffset() + 1
	}
	for range appended {
		select {
		case failed := <-results:
			if failed != nil && !errors.Is(failed, replication.ErrNotHeld) { // that message is in the log
				return first, failed
			}
		case <-ctx.Done():
			return first, ctx.Err()
		}
	}
	return next, err
}

// appendDelayed appends a message. It returns an error if nothing was written. Otherwise the result is sent to results.
func (b *Broker) appendDelayed(m *message.Message, results chan<- error) (refused error) {
	b.store.AppendAsync(m, warmlog.StoreDefault, func(at warmlog.Appended, err error) {
		if at.Size == 0 { // before AppendAsync returns
			refused = err
			return
		}
		results <- err
	})
	return refused
}

// restoreDelayed returns a delayed message as the producer has sent it, or nil if its topic was deleted since or is not
// known.
func (b *Broker) restoreDelayed(v *message.View, deletions []warmlog.Deletion) *message.Message {
	m := messageFromRecord(v)
	queue, err := strconv.Atoi(property(m.Properties, propRealQueue))
	m.Topic, m.QueueID = property(m.Properties, propRealTopic), int32(queue)
	m.Properties = withProperty(withoutProperties(m.Properties, message.PropDelay, propRealTopic, propRealQueue), propDelayedFrom, strconv.FormatInt(v.PhysicalOffset(), 10))
	if err != nil || m.Topic == "" {
		b.o.Logger.Warn("a delayed message has no topic or queue", "offset", v.PhysicalOffset())
		return nil
	}
	for _, d := range deletions {
		if d.Topic == m.Topic && d.QueueID == m.QueueID && v.PhysicalOffset() < d.Position {
			return nil
		}
	}
	return m
}

// pause waits. It returns false if ctx ends before.
func pause(ctx context.Context, d time.Duration) bool {
	if d <= 0 {
		return ctx.Err() == nil
	}
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
