package retention

import (
	"cmp"
	"context"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
)

// A commit is in memory at first, and a removal is durable at once. If a crash lost the commit and kept the removal,
// the group would report the loss of messages that it has consumed. So each removal first makes the progress as durable
// as itself.

// Progress is the owner of the offsets of consumer groups.
type Progress interface {
	// BeforeTrim makes the present offsets in some queues as durable as a trim record that is appended next.
	BeforeTrim(ctx context.Context, queues []consumequeue.Named) error
	// AreGroupsKnown reports whether this is a master that has the groups of all nodes. It waits briefly for one
	// that starts.
	AreGroupsKnown(ctx context.Context) bool
}

// saveBeforeTrim calls Progress.BeforeTrim, outside of Host.WhileOpen.
func (m *Manager) saveBeforeTrim(ctx context.Context, all []removal) error {
	if m.options.Progress == nil {
		return nil
	}
	queues := make([]consumequeue.Named, len(all))
	for i, one := range all {
		queues[i] = one.Queue()
	}
	return m.options.Progress.BeforeTrim(ctx, queues)
}

// saveBeforeExpiry saves the snapshots of all states and the sources, and carries the records forward that no snapshot
// has. It is called outside of Host.WhileOpen. A failure keeps the segment, unless its space is needed. The caller then
// calls the result after the deletion, within Host.WhileOpen.
func (r *run) saveBeforeExpiry(ctx context.Context, f *findings) (finish func(), _ error) {
	o, end := &r.options, f.oldest.end()
	mustStay := func(err error) bool { return err != nil && !f.needsSpace() && !fsutil.NoSpace(err) }
	unsaved := cmp.Or(o.States.Save(ctx), o.Queues.BeforeExpiry(ctx, end))
	if mustStay(unsaved) {
		return nil, unsaved
	}
	write, uncarried := o.States.Carry(ctx, end, r.opened)
	if uncarried == nil {
		uncarried = o.Host.WhileOpen(write)
	}
	if mustStay(uncarried) {
		return nil, uncarried
	}
	return func() {
		if write != nil && fsutil.NoSpace(uncarried) {
			uncarried = o.Reserve.Spend(write)
		}
		if err := cmp.Or(uncarried, unsaved); err != nil {
			o.Logger.Warn("segment deleted before all state was saved; a crash can lose commits or changes of topics",
				"file", f.oldest.File, "why", f.oldest.Why, "error", err)
		}
	}, ctx.Err()
}
