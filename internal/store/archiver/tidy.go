package archiver

import (
	"context"
	"fmt"
	"time"

	"github.com/warmlog/warmlog/internal/files/archived"
	"github.com/warmlog/warmlog/internal/store/retention"
)

// tidy applies the removals and the ages to a draft, and takes the removed messages out of its objects.
func (w *writer) tidy(ctx context.Context, d *archived.Draft) error {
	if err := w.applyRemovals(ctx, d); err != nil {
		return err
	}
	ages, losses, err := w.expire(ctx, d)
	if err != nil {
		return fmt.Errorf("expire archived messages: %w", err)
	}
	hasMore, err := d.Prune(ctx, w.options.Grace)
	if err != nil {
		return fmt.Errorf("rewrite objects without their removed messages: %w", err)
	}
	if hasMore {
		w.tidyAt = time.Time{}
	}
	if len(losses) > 0 {
		w.onRecord, err = w.Retention.AnnounceExpiry(ctx, ages, losses)
	}
	return err
}

// applyRemovals applies the confirmed trims and deletions to a draft.
func (w *writer) applyRemovals(ctx context.Context, d *archived.Draft) error {
	for name := range d.Queues {
		m, err := w.removalOf(ctx, name)
		if err != nil {
			return err
		}
		if _, isExact := d.Shown(name, m); !isExact {
			m = w.withFirst(ctx, name, m)
		}
		if err := d.Remove(ctx, name, m); err != nil {
			return fmt.Errorf("remove archived messages of %s/%d: %w", name.Topic, name.ID, err)
		}
	}
	return nil
}

// withFirst adds the offset of a trim point that lies within the log. That saves a request for each trimmed queue.
func (w *writer) withFirst(ctx context.Context, name archived.Name, m archived.Removal) archived.Removal {
	if q, ok := w.options.Queues.Find(name.Topic, name.ID); ok && m.At <= m.Trimmed {
		if first, err := numberAt(ctx, q, m.Trimmed); err == nil && w.checkPresent(m.Trimmed) == nil {
			m.First, m.At = first, m.Trimmed
		}
	}
	return m
}

// expire removes the messages from a draft that exceed their age, and have left this log.
func (w *writer) expire(
	ctx context.Context, d *archived.Draft,
) (ages retention.ArchiveAges, losses []retention.Loss, _ error) {
	ages, apply := w.Retention.ArchiveAges(ctx)
	if !apply {
		return ages, nil, nil
	}
	points := map[time.Duration]int64{0: 0}
	for name, before := range d.Queues {
		age := ages.Of(name.Topic)
		if _, isKnown := points[age]; !isKnown {
			point, err := d.OlderThan(ctx, ages.Now-age.Milliseconds(), w.options.Log.Min())
			if err != nil {
				return ages, nil, err
			}
			points[age] = point
		}
		if err := d.Remove(ctx, name, archived.Removal{Trimmed: points[age]}); err != nil {
			return ages, nil, err
		}
		if first := d.Queues[name].First; first > before.First {
			losses = append(losses, retention.Loss{Queue: name, From: before.First, To: first, Point: points[age]})
		}
	}
	d.Start = max(d.Start, points[w.options.MaxAge]) // the age of a topic holds for all sources
	return ages, losses, nil
}
