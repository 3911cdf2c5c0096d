//go:build linux

package sim_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// addReplies adds topics that are deleted right after their first messages, like the reply topics of requests. Each has
// a name of its own, so no later deletion hides what a node has kept of it.
func addReplies(r *run) {
	deleted := map[*topic]time.Time{} // after all its messages were acknowledged
	var made int
	r.operation(time.Second, func() {
		made++
		t := r.topic(fmt.Sprint("reply", made), 2)
		t.isRenumbered = true
		messages := 1 + rand.N(3)
		t.burst(messages)
		if deleteTopic(t) == nil && len(t.acknowledged) == messages {
			deleted[t] = time.Now()
		}
	})
	r.rule(func() {
		r.topics = slices.DeleteFunc(r.topics, func(t *topic) bool {
			at, isDeleted := deleted[t]
			isEmpty := !slices.ContainsFunc(t.bounds, func(b bounds) bool { return b.first < b.end })
			if isDeleted && !isEmpty && r.isSafe(at) {
				t.fail("deletes", "the queues have %+v after the deletion", t.bounds)
			}
			return isDeleted && isEmpty
		})
		clear(deleted)
	})
}
