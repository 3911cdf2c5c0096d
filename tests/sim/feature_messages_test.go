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
			if p.epoch() == 0 && r.wasWeak(period{from: r.began}) {
				return nil // it may have a backup with messages that the group has lost
			}
			b, err := t.boundsAt(p.Store(), 0)
			for v, err := range p.Store().Messages(ctx, t.name, 0, max(b.end-1, 0)) {
				if err == nil && !p.isDead {
					t.seeAt(p, v)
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
		putPair(t, []string{id, other}, first, second)
		t.r.mayRepeat[other] = t.r.mayRepeat[id]
	}
	r.operation(3*time.Second, step)
	r.operation(3*time.Second, step)
	r.rule(func() {
		counts, unknown := t.counts(), t.unknown()
		for _, id := range sortedKeys(counts) {
			isWhole := counts[partners[id]] == counts[id]
			if r.isNew(id) && r.judges("whole-batch", !isWhole && unknown > 0) && !isWhole {
				t.fail("whole-batch", "%s is stored without %s", id, partners[id])
			}
		}
	})
}

func putPair(t *topic, ids []string, pair ...*message.Message) {
	id := ids[0]
	var o warmlog.PutOptions
	if t.r.window > 0 && chance(2) {
		o.UniqueKey = id
	}
	expects := chance(2)
	_ = t.store(id, o.UniqueKey != "" || expects, func(ctx context.Context, p *process) (_ bool, err error) {
		if expects && o.ExpectedEnd == nil && p.Replication().IsMaster() {
			end, _ := p.Store().QueueEnd(ctx, t.name, pair[0].QueueID) // a new queue ends at 0
			o.ExpectedEnd = &end
		}
		if expects && o.ExpectedEnd == nil {
			return false, warmlog.ErrRole
		}
		results, err := p.Put(ctx, o, pair...)
		if errors.Is(err, warmlog.ErrConflict) {
			err = finalError{err}
		}
		if err == nil && !p.isDead {
			t.takePair(p, ids, o, results)
		}
		return len(results) > 0, err
	})
}

// takePair checks and notes the results of a pair that a node has acknowledged.
func (t *topic) takePair(p *process, ids []string, o warmlog.PutOptions, results []warmlog.Appended) {
	if len(results) != len(ids) {
		t.fail("whole-batch", "the batch of %v has %d places", ids, len(results))
	}
	if o.ExpectedEnd != nil && results[0].QueueOffset != *o.ExpectedEnd {
		t.fail("expected-end", "%s is at %d, expected %d", ids[0], results[0].QueueOffset, *o.ExpectedEnd)
	}
	for i, result := range results {
		t.acknowledgeAt(p, ids[i], result)
	}
}
