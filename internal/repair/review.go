package repair

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/warmlog/warmlog/commitlog"
	"github.com/warmlog/warmlog/internal/corrupt"
	"github.com/warmlog/warmlog/internal/dispatch"
	"github.com/warmlog/warmlog/internal/mapfile"
	"github.com/warmlog/warmlog/message"
)

const (
	// clearedFor is the time for which a suspect that was not corrupt is not examined again.
	clearedFor = time.Minute
	// maxCleared limits those suspects.
	maxCleared = 1 << 12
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
		r.o.Logger.Warn("cannot save the list of corrupt records", "error", err)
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
			r.o.Logger.Warn("corruption found", "error", Describe(r.log, one))
		}
		return r.list.Add(found...)
	})
}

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
			if err := each(scan.View()); err != nil {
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

// Review examines the suspects, and completes the repair of the ranges that were patched. It can read whole segments.
// It has one caller at a time.
func (r *Repairer) Review(ctx context.Context) error {
	var errs []error
	suspects := slices.DeleteFunc(r.list.TakeSuspects(), func(off int64) bool {
		return off < r.log.Min() || off >= r.o.Appender.Written() || time.Since(r.cleared[off]) < clearedFor
	})
	for size := r.log.SegmentSize(); len(suspects) > 0; {
		base := suspects[0] - suspects[0]%size
		n, _ := slices.BinarySearch(suspects, base+size)
		errs = append(errs, r.examine(ctx, span{base, base + size}, suspects[:n]))
		suspects = suspects[n:]
	}
	last := r.reviewed
	r.reviewed = map[span]int64{}
	r.patchMu.Lock() // Patch lists a range before it writes it
	all, patches := r.list.All(), r.patches.Load()
	r.patchMu.Unlock()
	for _, listed := range all {
		s := span{listed.From, listed.To}
		if at, ok := last[s]; !ok || at != patches {
			r.o.Dispatcher.CatchUp()
			if r.o.Dispatcher.Offset() < listed.To {
				continue
			}
			if err := r.complete(ctx, listed); err != nil {
				errs = append(errs, err)
				continue
			}
		}
		if known, ok := r.list.At(s.from); ok && known.From == s.from && known.To == s.to {
			r.reviewed[s] = patches
		}
	}
	return errors.Join(errs...)
}

// examine lists the corrupt ranges of a segment with suspects. It reads from the beginning, where a record begins.
func (r *Repairer) examine(ctx context.Context, segment span, suspects []int64) error {
	truncations := r.list.Truncations()
	var contradicted []corrupt.Range
	found, err := r.scan(ctx, segment.from, segment, r.o.Appender.Written(), func(v *message.View) error {
		from := v.PhysicalOffset()
		to := from + int64(v.Size())
		if i, _ := slices.BinarySearch(suspects, from); i == len(suspects) || suspects[i] >= to {
			return nil
		}
		wrong, err := r.isContradicted(ctx, v)
		if wrong {
			contradicted = append(contradicted, corrupt.Range{Previous: from, From: from, To: to, Contradicted: true})
		}
		return err
	})
	if err == nil {
		err = r.report(truncations, append(found, contradicted...))
	}
	if len(r.cleared) > maxCleared {
		clear(r.cleared)
	}
	for _, off := range suspects {
		if _, ok := r.list.At(off); !ok {
			r.cleared[off] = time.Now()
		}
	}
	return err
}

// isContradicted reports whether a valid record does not match its queue, although the entry is right.
func (r *Repairer) isContradicted(ctx context.Context, v *message.View) (bool, error) {
	d := r.o.Dispatcher
	if d.SupportOf(ctx, v) != dispatch.Contradicted {
		return false, nil
	}
	_, err := d.Restore(ctx, v)
	return err == nil && d.SupportOf(ctx, v) == dispatch.Contradicted, err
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
	return r.o.Dispatcher.Reindex(from)
}
