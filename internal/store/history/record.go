package history

import (
	"context"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/internal/store/sources"
	"github.com/warmlog/warmlog/message"
)

// Record returns the message at a physical offset below the log, from a source. The error is commitlog.ErrGone if
// no node that this one can ask has it, or if it was trimmed or deleted.
func (h *History) Record(ctx context.Context, physical int64) (message.View, error) {
	table := h.Queues.Sources()
	canAsk := func(o sources.Older) bool { return o.Direct != nil || h.CheckRole() == nil }
	if physical < 0 || !slices.ContainsFunc(table.Older(), canAsk) {
		return message.View{}, commitlog.ErrGone
	}
	for began := time.Now(); ; {
		v, err := h.Fetched.Record(ctx, physical)
		if !remote.IsTransient(err) {
			return v, err
		}
		if ctx.Err() != nil || h.isOutOfPatience(began, table.Older()) {
			return v, sources.Absence(table.Older())
		}
	}
}
