//go:build linux

package sim_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/node"
)

// addReplies adds topics that are deleted right after their first messages, like the reply topics of requests. Each has
// a name of its own, so no later deletion hides what a node has kept of it. In some runs each is created first.
// Its entry and its messages must then stay or go together, also if the deletion fails.
func addReplies(r *run) {
	var all []*reply
	creates := r.plan.IntN(2) == 0
	var made int
	r.operation(time.Second, func() {
		made++
		t := &reply{topic: r.topic(fmt.Sprint("reply", made), 2)}
		t.isRenumbered = true
		messages := 1 + rand.N(3)
		isCreated := creates && t.create() == nil
		began := time.Now()
		t.burst(messages)
		t.sent, t.isWhole = period{began, time.Now()}, isCreated && len(t.acknowledged) == messages
		if t.deleted = deleteTopic(t.topic); len(t.acknowledged) == messages {
			t.messages, all = slices.Clone(t.acknowledged), append(all, t)
		}
	})
	r.rule(func() { all = slices.DeleteFunc(all, (*reply).check) })
}

// reply is a topic of addReplies whose messages were all acknowledged.
type reply struct {
	*topic
	messages []acknowledgement
	sent     period
	// created is zero unless the first attempt has created it, and deleted unless that has succeeded in this round.
	created, deleted moment
	isWhole          bool // it has got its entry and its messages
}

func (t *reply) create() error {
	entry, isFirst := node.Topic{Name: t.name, Queues: t.queues, Metadata: []byte(t.name)}, true
	return t.r.atMaster(func(ctx context.Context, p *process) error {
		first := p.next()
		err := p.CreateTopic(ctx, entry)
		if t.created = (moment{}); err == nil && isFirst && !p.isDead {
			t.created = p.nowSince(first)
		}
		isFirst = isFirst && errors.Is(err, warmlog.ErrRole) && p.logEnd() < first.end
		return finalUnlessSlave(err)
	})
}

// check judges the topic after a round, and reports whether no later round needs to.
func (t *reply) check() (isDone bool) {
	r := t.r
	areVoid := !slices.ContainsFunc(t.messages, func(m acknowledgement) bool {
		return r.wasRetried[m.id] || !r.lacks(m.origin)
	})
	isEmpty := !slices.ContainsFunc(t.bounds, func(b bounds) bool { return b.first < b.end })
	isDeleted := !t.deleted.IsZero()
	if isDeleted && r.judges("deletes", !t.deleted.isSafe() && !areVoid) && !isEmpty {
		t.fail("deletes", "the queues have %+v after the deletion", t.bounds)
	}
	if t.isWhole {
		mayBeTorn := r.wasWeak(t.sent) && (!areVoid || !t.created.isVoid())
		if t.isWhole = r.judges("whole-deletion", mayBeTorn); t.isWhole {
			t.checkEntry()
		}
	}
	if isDeleted && isEmpty {
		r.topics = slices.DeleteFunc(r.topics, func(other *topic) bool { return other == t.topic })
		return true
	}
	t.deleted = moment{}
	return !t.isWhole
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
