package repair

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/corrupt"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/store/dispatch"
	"github.com/warmlog/warmlog/message"
)

// Verify checks the records that begin between two physical offsets, and lists the corrupt ones. It returns the first
// corrupt range, or nil. A record or blank must begin at from.
func (r *Repairer) Verify(ctx context.Context, from, to int64) (*corrupt.Range, error) {
	truncations := r.list.Truncations()
	var contradicted []corrupt.Range
	found, err := r.scan(ctx, from, span{from, to}, r.o.Appender.Written(), func(v *message.View) error {
		listed, ok := r.list.At(v.PhysicalOffset())
		if ok && listed.Contradicted && r.o.Dispatcher.SupportOf(ctx, v) == dispatch.Contradicted {
			contradicted = append(contradicted, listed)
		}
		return nil
	})
	if err != nil || len(found)+len(contradicted) == 0 {
		return nil, err
	}
	first := slices.MinFunc(append(contradicted, found...), func(a, b corrupt.Range) int {
		return cmp.Compare(a.From, b.From)
	})
	if err := r.report(truncations, found); err != nil { // a full disk must not keep the log from being copied
		r.warn("cannot save the list of corrupt records", "error", err)
	}
	if listed, ok := r.list.At(first.From); ok && listed.From == first.From && listed.To == first.To {
		first = listed
	}
	return &first, nil
}

// report lists corrupt ranges, unless the log was truncated since their search began.
func (r *Repairer) report(truncations int64, found []corrupt.Range) error {
	found = slices.DeleteFunc(found, func(one corrupt.Range) bool {
		known, ok := r.list.At(one.From)
		return ok && known.To >= one.To
	})
	if len(found) == 0 {
		return nil
	}
	return r.o.WhileOpen(func() error {
		if r.list.Truncations() != truncations {
			return nil
		}
		for _, one := range found {
			r.warn("corruption found", "error", Describe(r.log, one))
			r.progress.forget(one)
		}
		return r.list.Add(found...)
	})
}

// errEnough ends a scan without an error.
var errEnough = errors.New("enough records")

// scan reads the records that begin within a span, and returns the corrupt ranges, which end at or below limit. It
// calls each for the valid records. previous is the beginning of the record before the span, if that is known.
func (r *Repairer) scan(
	ctx context.Context, previous int64, within span, limit int64, each func(*message.View) error,
) (found []corrupt.Range, err error) {
	size := r.log.SegmentSize()
	scan := r.log.Scan(within.from, min(within.to, limit), true)
	defer scan.Close()
	scan.BypassCache()
	for ctx.Err() == nil {
		if scan.Next() {
			previous = scan.Pos()
			switch err := each(scan.View()); {
			case err == errEnough:
				return found, nil
			case err != nil:
				return nil, err
			}
			continue
		}
		if err := scan.Err(); !errors.Is(err, message.ErrCorrupt) || errors.Is(err, mapfile.ErrFault) {
			return found, err
		}
		from := scan.Offset()
		base := from - from%size
		to := min(r.findEnd(scan), base+size, limit)
		scan.Skip(to)
		if last := len(found) - 1; last >= 0 && found[last].To == from && from != base {
			found[last].To = to
		} else {
			found = append(found, corrupt.Range{Previous: max(previous, base), From: from, To: to})
		}
	}
	return nil, ctx.Err()
}

// findEnd returns the end of the corruption that has stopped a scanner, or math.MaxInt64 if nothing valid follows in
// its segment.
func (r *Repairer) findEnd(scan *commitlog.Scanner) int64 {
	// If only a checksum is wrong, the size is right. A search could find bytes in the body that look like a record.
	unverified := r.log.Scan(scan.Offset(), scan.Offset()+1, false)
	defer unverified.Close()
	switch {
	case unverified.Next():
		return unverified.Offset()
	case scan.Resync(nil):
		return scan.Offset()
	}
	return math.MaxInt64
}

// Review examines the suspects, and completes the repair of the ranges that were patched. [Repairer.Run] does both in
// the background.
func (r *Repairer) Review(ctx context.Context) error {
	err := r.examineAll(ctx)
	_, failed := r.reviewAll(ctx)
	return cmp.Or(err, failed)
}

// reviewAll reviews the ranges that are new or were patched. It reports whether one has to be tried again, and returns
// the first error.
func (r *Repairer) reviewAll(ctx context.Context) (again bool, err error) {
	r.reviewMu.Lock()
	defer r.reviewMu.Unlock()
	r.progress.prune()
	for listed := range r.progress.ranges() {
		isDone, failed := r.review(ctx, listed)
		again, err = again || !isDone, cmp.Or(err, failed)
		if ctx.Err() != nil {
			break
		}
	}
	return again, err
}

// review completes a range, unless that was done since its last patch.
func (r *Repairer) review(ctx context.Context, listed corrupt.Range) (isDone bool, err error) {
	r.patchMu.Lock() // Patch lists a range before it writes it
	before, _ := r.progress.stepsOf(listed)
	r.patchMu.Unlock()
	if before.isReviewed {
		return true, nil
	}
	r.o.Dispatcher.CatchUp()
	if r.o.Dispatcher.Offset() < listed.To {
		return false, nil
	}
	if err := r.complete(ctx, listed); err != nil {
		return false, err
	}
	if !r.progress.isListed(spanOf(listed)) {
		r.progress.forget(listed)
		return true, nil
	}
	r.progress.record(listed, func(s *steps) { s.isReviewed = s.patches == before.patches })
	if before.patches > 0 {
		signal(r.changed) // AskAll has passed over it
	}
	return true, nil
}

// complete adds the valid records of a dispatched range to queues and index, and then removes them from the list.
func (r *Repairer) complete(ctx context.Context, listed corrupt.Range) error {
	d, truncations := r.o.Dispatcher, r.list.Truncations()
	// unlessTruncated keeps the records that were read from entering a log that no longer has them.
	unlessTruncated := func(change func() error) func() error {
		return func() error {
			if r.list.Truncations() != truncations {
				return commitlog.ErrGone
			}
			return change()
		}
	}
	isWrong, unindexed := false, int64(-1)
	all := span{listed.From, listed.To}
	rest, err := r.scan(ctx, listed.Previous, all, all.to, func(v *message.View) (err error) {
		if listed.Contradicted {
			if isWrong, err = r.isContradicted(ctx, v); isWrong || err != nil {
				return err
			}
		}
		beyond, err := d.Restore(ctx, v)
		if beyond {
			err = r.o.Alone(unlessTruncated(func() error { return d.Extend(ctx, v) }))
		}
		if unindexed < 0 && !r.o.IsIndexed(ctx, v) {
			unindexed = v.PhysicalOffset()
		}
		return err
	})
	if err != nil || isWrong || len(rest) == 1 && rest[0].Size() == listed.Size() {
		return err
	}
	if unindexed >= 0 {
		if err := r.o.WhileOpen(unlessTruncated(func() error { return r.reindex(unindexed) })); err != nil {
			return err
		}
	}
	return r.o.WhileOpen(unlessTruncated(func() error {
		if err := r.o.Repaired(ctx, listed.From, listed.To); err != nil {
			return err
		}
		if err := r.o.Checkpoints.Save(ctx); err != nil {
			return err
		}
		return r.list.Replace(listed, rest...)
	}))
}

// reindex makes the index begin again at a physical offset, because its entries are in the order of the log.
func (r *Repairer) reindex(from int64) error {
	x := r.o.Checkpoints.Exclusive()
	defer x.Release()
	if err := r.o.State.LowerIndexed(from); err != nil {
		return err
	}
	return r.o.Dispatcher.Indexer().Reindex(from, r.o.Dispatcher.Offset())
}
