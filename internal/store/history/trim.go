package history

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/warmlog/warmlog/internal/store/sources"
	"github.com/warmlog/warmlog/internal/store/trim"
	"github.com/warmlog/warmlog/internal/store/view"
	"github.com/warmlog/warmlog/message"
)

// PointAt is view.Queue.PointAt for a trim that the user has asked for. A slave of release 0.5 would skip a partial
// point, and go on showing the messages to its own consumers. So while one is connected, it is asked for the place.
func (h *History) PointAt(ctx context.Context, q view.Queue, off int64) (p trim.Point, ok bool, err error) {
	began := q.Generation()
	if p, ok, err = q.PointAt(ctx, off); !ok || p.Offset == 0 {
		return p, ok, err
	}
	known, err := q.Beginning(ctx)
	isOld := func(o sources.Older) bool { return !o.HasLimits && o.Supplies && o.IsConnected }
	if err != nil || !slices.ContainsFunc(known.Older, isOld) {
		return p, err == nil, err
	}
	switch last, isFound, err := h.Brief().keyAt(ctx, q, off-1, (*message.View).PhysicalOffset); {
	case isFound:
		p.Physical, p.Offset = last+1, 0
	case ctx.Err() != nil || err != nil && !errors.Is(err, sources.ErrAbsent):
		return p, false, cmp.Or(err, ctx.Err())
	}
	return p, !began.Ended(), nil
}
