package archiver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/files/archived"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/record"
	"github.com/warmlog/warmlog/internal/store/repair"
	"github.com/warmlog/warmlog/internal/store/sources"
	"github.com/warmlog/warmlog/internal/store/trim"
	"github.com/warmlog/warmlog/internal/store/view"
	"github.com/warmlog/warmlog/message"
)

const (
	// An object has this part of the budget, within bounds. The builder and each upload take that much memory.
	// A reader of one topic makes two requests for each object, so smaller ones would use up the requests of a volume.
	objectShare                  = 8
	minObjectSize, maxObjectSize = 2 << 20, 32 << 20
	// A draft ends with the segment in which it reaches this many objects, so that retention can go on.
	draftObjects = 16
	// idleTime is how long an unused builder keeps its memory.
	idleTime = 10 * time.Second
)

// collector is what a writer needs to read the log.
type collector struct {
	builder archived.Builder
	built   time.Time
	// The object at the physical offset corruptAt has waited for a repair since corruptSince.
	corruptAt    int64
	corruptSince time.Time
}

func (c *collector) releaseIdle() {
	if time.Since(c.built) > idleTime {
		c.builder = archived.Builder{}
	}
}

func (w *writer) objectSize() int64 {
	return min(max(w.options.Budget/objectShare, minObjectSize), maxObjectSize)
}

// reach returns the physical offset up to which an object from another one on may have the log.
func (w *writer) reach(from int64) int64 {
	o, size := &w.options, w.options.Log.SegmentSize()
	return min(from-from%size+size, o.Log.Max(), o.Dispatcher.Offset())
}

// isDue reports whether to upload the log from a physical offset on: it fills an object, or must not wait any longer.
func (w *writer) isDue(from int64) bool {
	to := w.reach(from)
	isFull := to%w.options.Log.SegmentSize() == 0 || to-from >= w.objectSize()
	return to > from && (isFull || from < w.flush.end || w.lag(from) >= w.options.MaxDelay)
}

// upload adds the log that is due to a draft.
func (w *writer) upload(ctx context.Context, d *archived.Draft) error {
	d.IsChanged = true
	if d.Writer != w.id || d.End < w.options.Log.Min() {
		if err := w.resume(ctx, d); err != nil {
			return err
		}
	}
	if d.Writer == 0 { // no sweep would find the objects of a log or a branch whose first record is lost
		return nil
	}
	for n := 0; w.isDue(d.End) && w.mayGrow(d, n); n++ {
		to := w.reach(d.End) // first: the deletions up to there must be applied
		if err := w.applyRemovals(ctx, d); err != nil {
			return err
		}
		if err := w.collect(ctx, d, to); err != nil && n > 0 { // the next draft meets it again
			break
		} else if err != nil {
			return fmt.Errorf("read the log from %d on: %w", d.End, err)
		}
		if err := d.Add(ctx, &w.builder); err != nil {
			return err
		}
	}
	return w.applyRemovals(ctx, d)
}

// mayGrow reports whether a draft with a number of objects takes another one.
func (w *writer) mayGrow(d *archived.Draft, n int) bool {
	isInSegment := n > 0 && d.End%d.SegmentSize != 0
	switch {
	case w.stride == 0:
		return n < draftObjects || isInSegment
	case w.options.Health.LacksSpace() && isInSegment: // a full disk takes only a record that frees a segment
		return true
	}
	return n < w.stride && d.Writer == w.id // the removals wait for the first root of a term
}

// resume moves a draft past the log that was deleted before its upload, and takes the numbering of all queues.
func (w *writer) resume(ctx context.Context, d *archived.Draft) error {
	o := &w.options
	logMin := o.Log.Min()
	if err := w.applyRemovals(ctx, d); err != nil {
		return err
	}
	if d.End < logMin {
		const format = "the log from %d to %d was deleted before its upload"
		o.Health.Update(health.ArchiveIncomplete, "", fmt.Errorf(format, d.End, logMin))
		d.Skip(logMin)
	}
	return w.number(ctx, d)
}

// number gives a draft the offsets that the queues have at its end.
func (w *writer) number(ctx context.Context, d *archived.Draft) error {
	for q := range w.queues {
		next, err := numberAt(ctx, q, d.End)
		if err != nil {
			return err
		}
		if next > 0 {
			d.Number(q.Name(), next)
		}
	}
	return w.checkPresent(d.End)
}

// mend uploads the lacks of a sweep again, as far as the log still has them.
func (w *writer) mend(ctx context.Context, swept *archived.Swept) error {
	for len(swept.Missing) > 0 || swept.LacksConfig {
		part := swept.Missing[:min(len(swept.Missing), draftObjects)]
		err := w.change(ctx, func(ctx context.Context, d *archived.Draft) (err error) {
			if swept.LacksConfig {
				d.ForgetConfig()
			}
			for i := 0; i < len(part) && err == nil; i++ {
				err = w.mendOne(ctx, d, part[i])
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("upload missing objects again: %w", err)
		}
		swept.Missing, swept.LacksConfig = swept.Missing[len(part):], false
	}
	w.swept.CompareAndSwap(swept, nil)
	return nil
}

func (w *writer) mendOne(ctx context.Context, d *archived.Draft, l archived.Lack) error {
	if l.From < w.options.Log.Min() {
		return nil
	}
	patch, err := d.Patch(ctx, l)
	if patch == nil {
		return err
	}
	defer patch.Close()
	err = w.number(ctx, patch)
	for err == nil && patch.End < l.To {
		if err = w.collect(ctx, patch, min(w.reach(patch.End), l.To)); err == nil {
			err = patch.Add(ctx, &w.builder)
		}
	}
	if err != nil {
		return err
	}
	w.options.Logger.Warn("the bucket lacks an object, which is uploaded again from the log", "key", l.Key)
	return d.Mend(ctx, l, patch)
}

// queues yields those that are archived.
func (w *writer) queues(yield func(view.Queue) bool) {
	w.options.Queues.Each(func(q view.Queue) bool { return !trim.IsArchivedTopic(q.Topic()) || yield(q) })
}

// numberAt is view.Queue.NumberAt for a queue whose files may not have been read yet.
func numberAt(ctx context.Context, q view.Queue, physical int64) (next int64, err error) {
	if _, _, err = q.Bounds(ctx); err == nil {
		next, err = q.NumberAt(physical)
	}
	if err != nil {
		return 0, fmt.Errorf("%v: %w", q, err)
	}
	return next, nil
}

// checkPresent returns an error if retention has deleted a physical offset while it was read.
func (w *writer) checkPresent(physical int64) error {
	if physical < w.options.Log.Min() {
		return commitlog.ErrGone
	}
	return nil
}

// collect fills the builder with the log from the end of a draft on, and at most up to a physical offset.
func (w *writer) collect(ctx context.Context, d *archived.Draft, to int64) error {
	b := &w.builder
	w.built, b.MayRest = time.Now(), w.hasTime
	b.Reset(d.End, min(to-d.End, w.objectSize()+w.objectSize()/objectShare))
	isRegular, err := w.scan(ctx, d, to)
	if err == nil && !isRegular {
		err = w.collectByQueues(ctx, d)
	}
	if err != nil {
		return err
	}
	return w.options.Host.WhileOpen(func() error {
		b.Time = max(b.Time, w.Timeline.Read().TimeAt(b.To))
		return w.checkPresent(b.From)
	})
}

// hasTime reports whether nothing waits for the object in the builder: no caller, no disk, and hardly any further log.
func (w *writer) hasTime() bool {
	o := &w.options
	isAwaited := w.flushes.Load() > w.flushed.Load() || o.Health.LacksSpace() || o.Health.IsCleaning()
	return !isAwaited && o.Log.Max()-w.builder.From < 2*w.objectSize()
}

// scanned is a queue during a scan.
type scanned struct {
	part    archived.Part
	removal archived.Removal
}

// scan fills the builder from the log, and sets its end. isRegular is false if a record is corrupt or does not continue
// its queue, which is the only check of a header without a checksum.
func (w *writer) scan(ctx context.Context, d *archived.Draft, to int64) (isRegular bool, err error) {
	o, b, now := &w.options, &w.builder, w.options.Clock().UnixMilli()
	queues, size := map[archived.Name]*scanned{}, w.objectSize()
	b.To, isRegular = to, true
	each := func(v *message.View, physical int64) (err error) {
		for place := range v.Places() {
			if !trim.IsArchivedTopic(string(place.Topic)) {
				continue
			}
			q := queues[archived.Name{Topic: string(place.Topic), ID: place.QueueID}]
			if q == nil {
				name := archived.Name{Topic: string(place.Topic), ID: place.QueueID}
				if q, err = w.beginQueue(ctx, d, name); err != nil {
					return err
				}
				_, exists := o.Queues.Lookup(name.Topic, name.ID)
				queues[name], isRegular = q, isRegular && exists
			}
			if physical < q.removal.Deleted {
				continue
			}
			isRegular = isRegular && place.Offset == q.part.Next
			if q.part.Next++; q.removal.Hides(place.Offset, physical) {
				q.part.First++
			} else {
				b.Add(&q.part, place.Offset, v)
			}
		}
		if stored := v.StoreTimestamp(); stored <= now {
			b.Time = max(b.Time, stored)
		}
		end := record.End(v)
		if isFull := max(end-b.From, b.Size()) >= size; isFull && !v.BatchContinues() {
			b.To = end
			return errEnough
		}
		return nil
	}
	scanner := o.Records.Log.Scan(b.From, to, true)
	scanner.ExpectEnd(b.From + size)
	err = o.Records.ReadWith(ctx, scanner, to, each, func(c *message.CorruptionError, from, to int64) error {
		isRegular = false
		return o.Records.FailUnreadable(c, from, to)
	})
	for name, q := range queues {
		if q.part.Next > 0 {
			b.Parts[name] = &q.part
		}
	}
	if errors.Is(err, errEnough) {
		err = nil
	}
	return isRegular, err
}

// beginQueue returns a queue without messages at the end of a draft.
func (w *writer) beginQueue(ctx context.Context, d *archived.Draft, name archived.Name) (*scanned, error) {
	m, err := w.removalOf(ctx, name)
	next := d.Queues[name].Next
	bounds := archived.Queue{Floor: max(d.End, m.Deleted, m.Trimmed), First: next, Next: next}
	return &scanned{archived.Part{Queue: bounds}, m}, err
}

// collectByQueues fills the builder again, with the messages that the readers of the queues get. That is far slower
// than a scan, but it waits for repairs, and knows which messages are corrupt.
func (w *writer) collectByQueues(ctx context.Context, d *archived.Draft) error {
	b := &w.builder
	to, stored := b.To, b.Time
	b.Reset(d.End, 0)
	b.To, b.Time = to, stored
	for q := range w.queues {
		s, err := w.beginQueue(ctx, d, q.Name())
		if err != nil {
			return err
		}
		part := &s.part
		if part.Next, err = numberAt(ctx, q, to); err != nil {
			return err
		}
		if part.Next <= part.First {
			continue
		}
		low, _, err := q.Bounds(ctx)
		part.First, b.Parts[q.Name()] = min(max(part.First, low), part.Next), part
		for offset, r := part.First, q.Reader(); offset < part.Next && err == nil; offset++ {
			var v *message.View
			if v, err = r.Read(ctx, offset); err == nil {
				b.Add(part, offset, v)
			} else if errors.Is(err, message.ErrCorrupt) && !r.IsInUnreadableFile(err) && !w.awaitsRepair(b.From) {
				err = nil // readers of the archive get it as corrupt, too
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// awaitsRepair reports whether the object at a physical offset waits for an absent replica that may repair one of its
// records. It waits as long as a reader does, and at least for Settings.MaxDelay. If the disk runs out of space, it
// waits only for a source.
func (w *writer) awaitsRepair(from int64) bool {
	o := &w.options
	if w.corruptAt != from || w.corruptSince.IsZero() {
		w.corruptAt, w.corruptSince = from, time.Now()
	}
	unasked := w.Repairer.Unasked(repair.Anywhere)
	if o.Health.LacksSpace() || o.Health.IsCleaning() {
		return slices.ContainsFunc(unasked, func(node sources.Older) bool { return node.IsSource })
	}
	return len(unasked) > 0 || o.Host.HasReplicas() && time.Since(w.corruptSince) < o.MaxDelay
}
