//go:build linux

package sim_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/node"
)

// maxRecordBytes is more than the size of each record that a producer appends to a limited topic.
const maxRecordBytes = 3500

// limitedTopic is a topic whose limits a client changes.
type limitedTopic struct {
	*topic
	created  moment
	settings []*setting
	highest  []int64 // of the ends that each queue has had
}

// setting is an attempt to set the limits.
type setting struct {
	node.Topic
	from     time.Time
	replaced moment  // when a later one was confirmed
	ends     []int64 // of the queues at that time
}

// addTopicLimits sets, raises, lowers and removes the limits of a topic under its producer and its groups.
func addTopicLimits(r *run) {
	t := &limitedTopic{topic: r.topic("limited", 2), highest: make([]int64, 2)}
	r.prepare(func(ctx context.Context, p *process) error {
		err := p.CreateTopic(ctx, node.Topic{Name: t.name, Queues: t.queues})
		t.created = p.now()
		return err
	})
	t.produce(time.Second)
	t.audit()
	switch r.plan.IntN(3) {
	case 0:
		t.pullers("remote")
	case 1:
		t.workers("workers", nil)
	}
	t.expires = t.excess
	changes := pick(r.plan, 2, 10) // one in so many steps
	r.operation(4*time.Second, func() {
		if chance(changes) {
			_ = r.atMaster(t.change)
		}
		_ = r.atAnyNode(func(ctx context.Context, p *process) error {
			t.look(ctx, p)
			return nil
		})
	})
	r.goal(goal{name: "keeps-limits", topic: t.name, needsSpace: true, check: t.isWithinLimits})
	r.rule(func() { r.await(r.running, goal{name: "records-limits", topic: t.name, check: t.isTrimmedOnDisk}) })
}

// change sets new limits. The messages that the former ones have removed must stay away.
func (t *limitedTopic) change(ctx context.Context, p *process) error {
	s := &setting{from: time.Now()}
	var firsts []place
	err := p.ChangeTopic(ctx, t.name, func(stored *node.Topic) error {
		for queue := range t.queues {
			b, err := t.boundsAt(p.Store(), queue)
			if err != nil {
				return err
			}
			if stored.MaxMessages > 0 {
				firsts = append(firsts, place{queue, b.end - stored.MaxMessages})
			}
		}
		s.Topic = node.Topic{
			Name: t.name, Queues: t.queues, Metadata: fmt.Append(nil, len(t.settings)),
			MaxMessages: oneOf[int64](0, 0, 1, 5, 20), MaxBytes: oneOf[int64](0, 0, 0, 1, 10<<10),
			MaxAge: oneOf(0, 0, 0, node.Forever, 5*time.Second, 20*time.Second),
		}
		t.settings, *stored = append(t.settings, s), s.Topic
		t.r.log("%s: %s gets %+v", p.name, t.name, s.Topic)
		return nil
	})
	if err != nil || p.isDead {
		return finalUnlessSlave(err)
	}
	t.r.log("%s: %s has its new limits", p.name, t.name)
	for _, first := range firsts {
		t.noteTrim(first, p.now())
	}
	if confirmed := p.now(); t.noteEnds() {
		for _, former := range t.settings {
			if former.from.Before(s.from) && !former.replaced.isSafe() {
				former.replaced, former.ends = confirmed, slices.Clone(t.highest)
			}
		}
	}
	t.look(ctx, p)
	return nil
}

// noteEnds raises highest. It reports whether all nodes have answered.
func (t *limitedTopic) noteEnds() (isComplete bool) {
	nodes := t.r.running()
	isComplete = len(nodes) == len(t.r.machines)
	for _, p := range nodes {
		for queue := range t.queues {
			b, err := t.boundsAt(p.Store(), queue)
			t.highest[queue], isComplete = max(t.highest[queue], b.end), isComplete && err == nil
		}
	}
	return isComplete
}

// excess returns the warrant that the limits have given to remove a message, each while it applied.
func (t *limitedTopic) excess(at place) warrant {
	w, areEndsKnown := unwarranted, t.noteEnds()
	for _, s := range t.settings {
		applied, end, until := period{from: s.from}, t.highest[at.queue], time.Now()
		if s.replaced.isSafe() {
			applied.to, end, until = s.replaced.Time, s.ends[at.queue], s.replaced.Time
		}
		if at.offset >= end && !applied.to.IsZero() {
			continue
		}
		if s.MaxAge > 0 && s.MaxAge != node.Forever {
			w = max(w, t.hasReached(at, s.MaxAge, until))
		}
		mayBeLonger := applied.to.IsZero() && !areEndsKnown || t.r.wasWeak(applied)
		w = max(w, warrantOf(t.exceedsSize(s, at, end), mayBeLonger && s.MaxMessages+s.MaxBytes > 0))
	}
	return w
}

// exceedsSize reports whether the limits of a setting remove a message from a queue with an end.
func (t *limitedTopic) exceedsSize(s *setting, at place, end int64) bool {
	exceedsBytes := s.MaxBytes > 0 && at.offset < end-1 && t.bytes(at, end, maxRecordBytes) > s.MaxBytes
	return exceedsBytes || s.MaxMessages > 0 && at.offset < end-s.MaxMessages
}

// bytes returns the size of the records from a place up to an offset. It counts a guess for each unknown one.
func (t *topic) bytes(from place, end, guess int64) (sum int64) {
	for at := from; at.offset < end; at.offset++ {
		if id, isKnown := t.safe(at); isKnown && t.sizes[id] > 0 {
			sum += t.sizes[id]
		} else {
			sum += guess
		}
	}
	return sum
}

// look checks where the queues begin at a node. Only a master must know the present limits.
func (t *limitedTopic) look(ctx context.Context, p *process) {
	asked := p.beginRead()
	stored, err := p.Topic(ctx, t.name)
	for queue := int32(0); queue < t.queues && err == nil; queue++ {
		var b bounds
		b.first, b.end, err = p.Store().QueueBounds(ctx, t.name, queue)
		if errors.Is(err, warmlog.ErrUnknownQueue) && !p.endRead(asked).IsZero() && !p.isDead {
			t.fail("created-queues", "%s shows %+v, but lacks queue %d", p.name, stored, queue)
		}
		if err != nil || p.isDead {
			break
		}
		mayBeTooLow := t.r.hasArchive() && t.r.round.hasFault // see QueueBounds
		if p.endRead(asked).IsZero() || mayBeTooLow {
			t.checkRemoval(p, place{queue, b.first - 1})
			continue
		}
		t.checkFirst(p, place{queue, b.first})
		if limit := stored.MaxMessages; limit > 0 && b.end-b.first > limit && hasCount(ctx, p, stored) {
			t.fail("keeps-count", "%s shows %+v, but the limit is %d", p.name, b, limit)
		}
	}
}

// hasCount reports whether a topic still has its MaxMessages. A change whose call has failed can take effect later.
func hasCount(ctx context.Context, p *process, t node.Topic) bool {
	now, err := p.Topic(ctx, t.Name)
	return err == nil && now.MaxMessages == t.MaxMessages && !p.isDead
}

// isWithinLimits returns an error while a node shows messages that the limits remove.
func (t *limitedTopic) isWithinLimits(p *process) error {
	stored, err := p.Topic(t.r.ctx, t.name)
	if errors.Is(err, node.ErrUnknownTopic) && !t.created.isSafe() {
		return nil
	}
	for queue := int32(0); queue < t.queues && err == nil; queue++ {
		b, err := t.boundsAt(p.Store(), queue)
		if err != nil {
			return err
		}
		count := b.end - b.first
		hasOld := stored.MaxAge > 0 && stored.MaxAge != node.Forever && count > 0
		hasMany := stored.MaxMessages > 0 && count > stored.MaxMessages
		// The bytes that only an archive or another node has do not count.
		hasLarge := stored.MaxBytes > 0 && count > 1 && !t.r.limits.isSet &&
			t.bytes(place{queue, b.first}, b.end, 0) > stored.MaxBytes
		if hasOld || hasMany || hasLarge {
			return fmt.Errorf("queue %d has %+v in spite of %+v", queue, b, stored)
		}
	}
	return err
}

// isTrimmedOnDisk returns an error while a program without the catalogue finds more messages than a node shows.
// Retention frees only the space of messages that it has trimmed in that way.
func (t *limitedTopic) isTrimmedOnDisk(p *process) error {
	o := p.storeOptions()
	o.ReadOnly = true
	s, err := warmlog.Open(p.dir, o)
	if err != nil {
		return err
	}
	defer s.Close()
	for queue := range t.queues {
		onDisk, err := t.boundsAt(s, queue)
		if err != nil {
			return err
		}
		shown, err := t.boundsAt(p.Store(), queue)
		if err != nil {
			return err
		}
		if onDisk.first < min(shown.first, onDisk.end) {
			return fmt.Errorf("queue %d has %+v on disk, and shows %+v", queue, onDisk, shown)
		}
	}
	return nil
}
