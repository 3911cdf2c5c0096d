package archiver

import (
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/warmlog/warmlog/internal/files/archived"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/store/work"
)

// tidy applies the removals and the ages to a draft, and takes the removed messages out of its objects.
func (w *writer) tidy(ctx context.Context, d *archived.Draft) error {
	e, err := w.applyLimits(ctx, d)
	if err != nil {
		return err
	}
	hasMore, err := d.Prune(ctx, w.options.Grace)
	if err != nil {
		return fmt.Errorf("rewrite objects without their removed messages: %w", err)
	}
	if hasMore {
		w.tidyAt = time.Time{}
	}
	report, err := w.announce(ctx, d, e)
	if err != nil {
		return err
	}
	returned, skips := countReturned(e.before, d.Queues), d.TakeSkips()
	w.onRecord = func(ctx context.Context) {
		w.hasExpired = w.hasExpired || e.isApplied
		if report(ctx); e.isUndone {
			w.reportReturn(ctx, returned, skips)
		}
	}
	if !d.IsChanged { // no record follows
		w.onRecord(ctx)
	}
	return nil
}

// applyLimits applies the removals and the ages to the bounds of a draft. It uploads nothing.
func (w *writer) applyLimits(ctx context.Context, d *archived.Draft) (_ *expiry, err error) {
	if err := w.applyRemovals(ctx, d); err != nil {
		return nil, err
	}
	e := &expiry{before: maps.Clone(d.Queues), points: map[time.Duration]int64{}}
	if e.isUndone, err = d.Revive(ctx, w.age()); err == nil {
		err = w.expire(ctx, d, e)
	}
	if err != nil {
		return nil, fmt.Errorf("expire archived messages: %w", err)
	}
	w.noteFloors(d, e)
	return e, nil
}

// applyRemovals applies the confirmed trims and deletions to a draft. It trims the tables at the keep point of the
// archived log, and not at the present one, whose copies the draft may lack.
func (w *writer) applyRemovals(ctx context.Context, d *archived.Draft) error {
	keepPoint, err := w.Tables.KeepPoint(ctx, d.End)
	if err != nil {
		return err
	}
	all := map[archived.Name]archived.Removal{}
	for name := range d.Queues {
		m, err := w.removalOf(ctx, name)
		if err != nil {
			return err
		}
		if consumequeue.IsTable(name.Topic) && keepPoint != work.Nothing {
			m.Trimmed = max(m.Trimmed, keepPoint)
		}
		if _, isExact := d.Shown(name, m); !isExact {
			m = w.withFirst(ctx, name, m)
		}
		if m != (archived.Removal{}) {
			all[name] = m
		}
	}
	if err := d.Remove(ctx, all); err != nil {
		return fmt.Errorf("remove archived messages: %w", err)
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
