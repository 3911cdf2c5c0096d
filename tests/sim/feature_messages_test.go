//go:build linux

package sim_test

import (
	"context"
	"errors"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

// addMessages adds a producer, a consumer, a reader of the last message at any node, and a caller of Sync. The rules of
// all topics cover them.
func addMessages(r *run) {
	t := r.topic("messages", pick[int32](r.plan, 1, 3))
	t.produce(time.Second)
	t.audit()
	r.operation(pick(r.plan, 4*time.Second, time.Minute), func() {
		_ = r.atMaster(func(ctx context.Context, p *process) error { return finalUnlessSlave(p.sync(ctx)) })
	})
	r.operation(time.Second, func() {
		_ = r.atAnyNode(func(ctx context.Context, p *process) error {
			if p.epoch() == 0 && len(r.weak) > 0 {
				return nil // it may have a backup with messages that the group has lost
			}
			b, err := t.boundsAt(p.Store(), 0)
			for v, err := range p.Store().Messages(ctx, t.name, 0, max(b.end-1, 0)) {
				if err == nil && !p.isDead {
					t.see(placedOf(v))
				}
			}
			return err
		})
	})
}

// addFilters adds a group that wants only some tags, and has a loop for each queue.
func addFilters(r *run) {
	t := r.topic("filters", 2)
	t.produce(time.Second)
	g := t.withOffsets("choosy", false)
	g.rejects = func(id string) bool { return tagOf(id) > "2" }
	for queue := range t.queues {
		o := node.ConsumeOptions{Queues: []int32{queue}, Filter: getmessage.NewTagFilter("0 || 1 || 2", true)}
		g.consume(o, func(_ *process, _ *node.Results, records []message.View) {
			for _, v := range records {
				if g.rejects(idOf(&v)) || v.QueueID() != queue {
					t.fail("filters", "the loop of queue %d gets %v", queue, placedOf(&v))
				}
			}
		})
	}
}

// addBatches appends pairs of messages to two queues: with a key for both, at an expected end, or plainly. A pair is
// stored whole or not at all.
func addBatches(r *run) {
	t := r.topic("batches", 2)
	t.audit()
	partners := map[string]string{}
	step := func() {
		first, id := t.message()
		second, other := t.message()
		first.UniqueKey, second.UniqueKey, second.QueueID = "", "", 1-first.QueueID
		partners[id], partners[other] = other, id
		results, err := putPair(t, id, first, second)
		t.r.mayRepeat[other] = t.r.mayRepeat[id]
		if err == nil && len(results) != 2 {
			t.fail("whole-batch", "the batch of %s has %d places", id, len(results))
		}
		if err == nil {
			t.acknowledge(id, results[0])
			t.acknowledge(other, results[1])
		}
	}
	r.operation(3*time.Second, step)
	r.operation(3*time.Second, step)
	r.rule(func() {
		counts := t.counts()
		for _, id := range sortedKeys(counts) {
			if counts[partners[id]] != counts[id] && t.unknown() == 0 {
				t.fail("whole-batch", "%s is stored without %s", id, partners[id])
			}
		}
	})
}

func putPair(t *topic, id string, pair ...*message.Message) (results []warmlog.Appended, err error) {
	var o warmlog.PutOptions
	if t.r.window > 0 && chance(2) {
		o.UniqueKey = id
	}
	expects := chance(2)
	err = t.store(id, o.UniqueKey != "" || expects, func(ctx context.Context, p *process) (_ bool, err error) {
		if expects && o.ExpectedEnd == nil && p.Replication().IsMaster() {
			end, _ := p.Store().QueueEnd(ctx, t.name, pair[0].QueueID) // a new queue ends at 0
			o.ExpectedEnd = &end
		}
		switch {
		case expects && o.ExpectedEnd == nil:
			return false, warmlog.ErrRole
		case o == warmlog.PutOptions{}:
			results, err = p.Put(ctx, warmlog.PutOptions{}, pair...)
		default:
			results, err = p.Put(ctx, o, pair...)
		}
		if errors.Is(err, warmlog.ErrConflict) {
			err = finalError{err}
		}
		return len(results) > 0, err
	})
	if err == nil && expects && results[0].QueueOffset != *o.ExpectedEnd {
		t.fail("expected-end", "%s is at %d, expected %d", id, results[0].QueueOffset, *o.ExpectedEnd)
	}
	return results, err
}
