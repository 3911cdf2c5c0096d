package archiver

import (
	"context"
	"fmt"
	"time"

	"github.com/warmlog/warmlog/internal/files/archived"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/retention"
)

// The age of a topic holds for all nodes, and removes messages for good. The age of the archive can be corrected within
// the time of grace: see expiry.go in package archived.

// expiry is one application of the ages to a draft.
type expiry struct {
	before    map[archived.Name]archived.Queue // the bounds that readers have had
	isApplied bool                             // the ages and the clock were trusted
	isUndone  bool                             // earlier expiries were by a shorter age
	ages      retention.ArchiveAges
	points    map[time.Duration]int64 // for each age, the physical offset below which messages exceed it
}

func (w *writer) age() archived.Age {
	return archived.Age{Max: w.options.MaxAge, Grace: w.options.Grace}
}

// expire removes the messages from a draft that exceed their age, and have left this log.
func (w *writer) expire(ctx context.Context, d *archived.Draft, e *expiry) error {
	if e.ages, e.isApplied = w.Retention.ArchiveAges(ctx); !e.isApplied {
		return nil
	}
	byTopic := map[archived.Name]archived.Removal{}
	var byArchive []archived.Name
	for name := range d.Queues {
		if consumequeue.IsTable(name.Topic) { // only their keep point removes values: see applyRemovals
			continue
		}
		age := e.ages.Of(name.Topic)
		if _, isKnown := e.points[age]; !isKnown && age > 0 {
			point, err := d.OlderThan(ctx, e.ages.Now-age.Milliseconds(), w.options.Log.Min())
			if err != nil {
				return err
			}
			e.points[age] = point
		}
		if e.ages.IsOwn(name.Topic) {
			byTopic[name] = archived.Removal{Trimmed: e.points[age]}
		} else {
			byArchive = append(byArchive, name)
		}
	}
	if err := d.Remove(ctx, byTopic); err != nil {
		return err
	}
	if err := d.Expire(ctx, byArchive, e.points[w.options.MaxAge], w.age(), !w.hasExpired); err != nil {
		return err
	}
	return d.Settle(ctx, w.options.Grace)
}

// announce reports the messages that are about to expire unread, and notes their groups in the draft. It returns the
// function to call once the draft has its record.
func (w *writer) announce(ctx context.Context, d *archived.Draft, e *expiry) (report func(context.Context), _ error) {
	var losses []retention.Loss
	for name, before := range e.before {
		if first := d.Queues[name].First; first > before.First && e.isApplied {
			point := min(e.points[e.ages.Of(name.Topic)], d.Queues[name].Floor) // a full bucket removes less
			losses = append(losses, retention.Loss{Queue: name, From: before.First, To: first, Point: point})
		}
	}
	if len(losses) == 0 {
		return func(context.Context) {}, nil
	}
	unread, report, err := w.Retention.AnnounceExpiry(ctx, e.ages, losses)
	skips := make([]archived.Skip, len(unread))
	for i, u := range unread {
		name := archived.Name{Topic: u.Topic, ID: u.QueueID}
		first := d.Queues[name].First
		skips[i] = archived.Skip{Loss: archived.Loss{Name: name, From: first - u.Messages, To: first}, Group: u.Group}
	}
	d.AddSkips(skips)
	return report, err
}

// countReturned returns the number of messages by which queues begin earlier than before.
func countReturned(before, after map[archived.Name]archived.Queue) (n int64) {
	for name, q := range after {
		n += max(before[name].First-q.First, 0)
	}
	return n
}

// reportReturn logs that expired messages have returned, with the groups that have moved past them meanwhile.
func (w *writer) reportReturn(ctx context.Context, messages int64, skips []archived.Skip) {
	if messages == 0 {
		return
	}
	log := w.options.Logger
	log.Info("expired messages have returned, because the archive has a longer age", "messages", messages)
	topics := map[string]bool{}
	for _, s := range skips {
		topics[s.Topic] = true
	}
	// A group whose offset is unknown is named, too. The program may not have opened its work queues yet.
	offsets, _ := w.Retention.GroupOffsets(ctx, func(topic string) bool { return topics[topic] })
	for _, s := range skips {
		if offset, isKnown := offsets[s.Name][s.Group]; !isKnown || offset > s.From {
			log.Warn("a group has skipped messages that have returned; reset it to the offset to deliver them",
				"group", s.Group, "topic", s.Topic, "queue", s.ID, "offset", s.From, "messages", s.To-s.From)
		}
	}
}

// warnOfExpiry sets a condition while the expiry of most of the archive can be undone.
func (w *writer) warnOfExpiry(r *archived.Root) {
	var cause error
	if at, age, hidden, ok := r.LargeExpiry(); ok {
		const format = "most of the archive has expired at a start: %d messages, by the age %v; " +
			"if that is a mistake, restart with the right Options.Archive.MaxAge before %s, and they return"
		cause = fmt.Errorf(format, hidden, age, at.Add(w.options.Grace).UTC().Format(time.RFC3339))
	}
	w.options.Health.Update(health.ArchiveExpired, "", cause)
}
