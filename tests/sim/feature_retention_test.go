//go:build linux

package sim_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/node"
)

// limits describes the limits of the nodes' logs.
type limits struct {
	isSet bool // the logs can begin at different messages
	// own are those of each machine. source is a machine without any if both others are small, or nil.
	own           map[*machine]warmlog.Retention
	source        *machine
	removesUnread bool
	hasAge        bool // at some node
}

// addLimits gives each node a retention of its own. No group may lose a message while a node still has it.
func addLimits(r *run) {
	keepsUnread := r.plan.IntN(3) == 0
	r.limits.removesUnread = !keepsUnread
	if !keepsUnread && r.plan.IntN(2) == 0 {
		r.limits.source = pick(r.plan, r.machines...)
	}
	for _, m := range r.machines {
		bySize := warmlog.Retention{MaxBytes: r.segment * pick[int64](r.plan, 1, 3), KeepUnread: keepsUnread}
		other := pick(r.plan, warmlog.Retention{MaxAge: 30 * time.Second}, warmlog.Retention{DeleteAbove: 90})
		if keepsUnread {
			other = bySize
		}
		limit := pick(r.plan, warmlog.Retention{}, warmlog.Retention{}, bySize, bySize, other)
		if m == r.limits.source {
			limit = warmlog.Retention{}
		} else if r.limits.source != nil {
			limit = bySize
		}
		m.setLimit(limit)
	}
}

// setLimit sets the retention of a machine, before it starts.
func (m *machine) setLimit(limit warmlog.Retention) {
	r := m.r
	r.limits.isSet, r.limits.own[m] = true, limit
	r.limits.hasAge = r.limits.hasAge || limit.MaxAge > 0
	r.note("%s keeps %d bytes, for %v, up to %d %%", m.name, limit.MaxBytes, limit.MaxAge, limit.DeleteAbove)
}

// addTrims trims a topic under its consumers.
func addTrims(r *run) {
	t := r.topic("trims", 2)
	t.produce(time.Second)
	t.audit()
	t.pullers("remote")
	t.trims()
}

// trims adds a client that trims the queues of the topic.
func (t *topic) trims() {
	r := t.r
	r.operation(10*time.Second, func() {
		queue, keep := rand.N(t.queues), rand.Int64N(8)
		_ = r.atMaster(func(ctx context.Context, p *process) error {
			b, err := t.boundsAt(p.Store(), queue)
			if err != nil || !p.Replication().IsMaster() {
				return warmlog.ErrRole
			}
			return finalUnlessSlave(t.trim(ctx, p, place{queue, max(0, b.end-keep)}))
		})
	})
}

// addTrimConsumed adds a topic whose messages go once its groups of all kinds have consumed them.
func addTrimConsumed(r *run) {
	// The nodes exchange whole tables of offsets, which takes too much processor time with many queues.
	kinds, queues := r.plan.IntN(3), pick[int32](r.plan, 1, 2, 12)
	hasOffsets, hasWorkers := kinds != 0, kinds != 1
	if !hasOffsets && r.plan.IntN(2) == 0 {
		queues = 250
	}
	t := r.topic("consumed", queues)
	t.produce(time.Second)
	t.trimConsumed(false)
	if hasOffsets {
		t.audit()
	}
	if hasWorkers {
		t.workers("workers", nil)
	}
	if t.queues <= 2 {
		t.pullers("remote")
	}
}

// trimConsumed sets Retention.TrimConsumed for the topic, which must then become empty.
func (t *topic) trimConsumed(needsSpace bool) {
	t.trimsConsumed = true
	t.r.configure(func(_ *machine, o *node.Options) {
		o.Store.Retention.TrimConsumed = append(o.Store.Retention.TrimConsumed, t.name)
	})
	t.r.goal(goal{name: "trims", topic: t.name, needsSpace: needsSpace, check: t.isEmpty})
}

func (t *topic) isEmpty(p *process) error {
	for queue := range t.queues {
		b, err := t.boundsAt(p.Store(), queue)
		if err != nil {
			return err
		}
		if b.first != b.end {
			return fmt.Errorf("%s/%d still has the messages %d to %d", t.name, queue, b.first, b.end)
		}
	}
	return nil
}

// addAges gives a topic an age of its own. Its messages must stay for so long, and then go.
func addAges(r *run) {
	const age = 10 * time.Second
	t := r.topic("ages", 2)
	t.produce(time.Second)
	t.audit()
	r.configure(func(_ *machine, o *node.Options) {
		o.Store.Retention.TopicMaxAge = map[string]time.Duration{t.name: age}
	})
	t.expires = func(at place) warrant { return t.hasReached(at, age, time.Now()) }
	r.operation(5*time.Second, func() {
		_ = r.atAnyNode(func(_ context.Context, p *process) error {
			queue := rand.N(t.queues)
			b, err := t.boundsAt(p.Store(), queue)
			if err == nil && !p.isDead {
				t.checkRemoval(p, place{queue, b.first - 1})
			}
			return err
		})
	})
	r.goal(goal{name: "expires", topic: t.name, check: t.isEmpty})
}
