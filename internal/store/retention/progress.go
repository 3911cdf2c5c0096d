package retention

import (
	"cmp"
	"context"

	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/base/fsutil"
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

// saveBeforeExpiry saves the snapshots of all states and the sources, outside of Host.WhileOpen. A failure keeps the
// segment, unless a limit of size or disk forces it out, or its space is what a snapshot lacks.
func (m *Manager) saveBeforeExpiry(ctx context.Context, p plan, e *Expired) error {
	err := cmp.Or(m.options.States.Save(ctx), m.options.Queues.BeforeExpiry(ctx, e.end()))
	if !p.forced && !fsutil.NoSpace(err) {
		return err
	}
	return ctx.Err()
}
