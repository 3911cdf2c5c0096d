//go:build linux

package sim_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/warmlog/warmlog/node"
)

// addReplies adds topics that are deleted right after their first messages, like the reply topics of requests. Each has
// a name of its own, so no later deletion hides what a node has kept of it. In some runs each is created first.
// Its entry and its messages must then stay or go together, also if the deletion fails.
func addReplies(r *run) {
	deleted := map[*topic]moment{} // after all its messages were acknowledged
	whole := map[*topic]period{}   // in which it has got its entry and its messages
	creates := r.plan.IntN(2) == 0
	var made int
	r.operation(time.Second, func() {
		made++
		t := r.topic(fmt.Sprint("reply", made), 2)
		t.isRenumbered = true
		messages := 1 + rand.N(3)
		isCreated := creates && createTopic(t) == nil
		created := time.Now()
		t.burst(messages)
		if isCreated && len(t.acknowledged) == messages {
			whole[t] = period{created, time.Now()}
		}
		if at := deleteTopic(t); !at.IsZero() && len(t.acknowledged) == messages {
			deleted[t] = at
		}
	})
	r.rule(func() {
		r.topics = slices.DeleteFunc(r.topics, func(t *topic) bool {
			at, isDeleted := deleted[t]
			isEmpty := !slices.ContainsFunc(t.bounds, func(b bounds) bool { return b.first < b.end })
			if isDeleted && r.judges("deletes", !at.isSafe()) && !isEmpty {
				t.fail("deletes", "the queues have %+v after the deletion", t.bounds)
			}
			if made, ok := whole[t]; ok && r.judges("whole-deletion", r.wasWeak(made)) {
				t.checkEntry()
			} else {
				delete(whole, t)
			}
			return isDeleted && isEmpty
		})
		clear(deleted)
	})
}

func createTopic(t *topic) error {
	entry := node.Topic{Name: t.name, Queues: t.queues, Metadata: []byte(t.name)}
	return t.r.atMaster(func(ctx context.Context, p *process) error {
		return finalUnlessSlave(p.CreateTopic(ctx, entry))
	})
}

// checkEntry checks that a topic which was created has its entry as long as it has had messages.
func (t *topic) checkEntry() {
	hasMessages := slices.ContainsFunc(t.bounds, func(b bounds) bool { return b.end > 0 })
	for _, p := range t.r.running() {
		entry, err := p.Topic(t.r.ctx, t.name)
		if hasMessages && string(entry.Metadata) != t.name || !hasMessages && !errors.Is(err, node.ErrUnknownTopic) {
			t.fail("whole-deletion", "the queues have %+v, and %s has the entry %+v: %v", t.bounds, p.name, entry, err)
		}
	}
}
