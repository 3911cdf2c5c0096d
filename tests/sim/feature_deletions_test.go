//go:build linux

package sim_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/warmlog/warmlog"
)

// addDeletions deletes a topic under its producers, timers and groups. A deletion takes the messages that were
// acknowledged before it, and none that were made after it.
func addDeletions(r *run) {
	t := r.topic("scratch", pick[int32](r.plan, 1, 4))
	t.isRenumbered = true
	t.audit()
	switch r.plan.IntN(4) {
	case 0:
		t.pullers("remote")
	case 1:
		t.workers("workers", nil)
	case 2:
		t.timers()
	}
	acknowledged := map[string]time.Time{}
	send := func() {
		if id, err := t.send(); err == nil {
			acknowledged[id] = time.Now()
		}
	}
	r.operation(time.Second, send)

	type deletion struct {
		asked time.Time
		done  moment
	}
	var confirmed []deletion // in this round
	var lastEnded time.Time  // of the last deletion that was tried
	r.operation(pick(r.plan, 2*time.Second, 30*time.Second), func() {
		if chance(2) { // the deletion closely follows a message
			go send()
			time.Sleep(rand.N(10 * time.Millisecond))
		}
		began := time.Now()
		done := deleteTopic(t)
		lastEnded = time.Now()
		if !done.IsZero() {
			confirmed = append(confirmed, deletion{began, done})
		}
		if time.Sleep(500 * time.Millisecond); !done.IsZero() {
			t.compareSlaves()
		}
	})
	r.rule(func() {
		counts, unknown := t.counts(), t.unknown()
		for _, id := range sortedKeys(acknowledged) {
			at := acknowledged[id]
			isLater := func(d deletion) bool { return at.Before(d.asked) }
			isGone := slices.ContainsFunc(confirmed, func(d deletion) bool { return isLater(d) && d.done.isSafe() })
			if slices.ContainsFunc(confirmed, isLater) && r.judges("deletes", !isGone) && counts[id] > 0 {
				t.fail("deletes", "%s has outlasted a deletion", id)
			}
			isExcused := !r.isSafe(at) || counts[id] == 0 && unknown > 0
			mustStay := r.born[id].After(lastEnded) && r.born[id].After(t.lastTrim)
			if mustStay && r.judges("keeps-messages", isExcused) && counts[id] == 0 {
				t.fail("keeps-messages", "%s was made after the last deletion, and is gone", id)
			}
		}
		clear(acknowledged)
		confirmed = nil
	})
}

// compareSlaves checks that no slave which has caught up with the master shows a message that the master lacks. The
// next deletion would hide that.
func (t *topic) compareSlaves() {
	r, leader := t.r, t.r.leader()
	for _, p := range r.running() {
		if leader == nil || p == leader || r.limits.isSet || r.follows(p) != nil {
			continue
		}
		if p.Status().Replication.Visible < leader.Status().Replication.Written || r.round.isStorm || r.hasBadPath {
			continue
		}
		for queue := range t.queues {
			_, own, failed := t.read(p.Store(), queue)
			_, all, err := t.read(leader.Store(), queue)
			for _, m := range own {
				if failed == nil && err == nil && leader.isCurrentMaster() && !slices.Contains(all, m) {
					t.fail("agree", "%s has %s at %v, and its master has not", p.name, m.id, m.place)
				}
			}
		}
	}
}

// deleteTopic returns when a master has confirmed the deletion, or the zero value.
func deleteTopic(t *topic) (done moment) {
	_ = t.r.atMaster(func(ctx context.Context, p *process) error {
		err := p.DeleteTopic(ctx, t.name)
		if err == nil && !p.isDead {
			done = p.nowSynced()
		}
		if !errors.Is(err, warmlog.ErrRole) {
			t.r.log("%s deletes %s: %v", p.name, t.name, err)
			clear(t.trimAsked)
			clear(t.formerEnds)
		}
		return finalUnlessSlave(err)
	})
	return done
}
