//go:build linux

package sim_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/kv"
)

// watcher follows a table. It moves to another node every few seconds, and goes on after its last version. This file
// has the rule "table-watch": it gets exactly the changes in the log of that node.
type watcher struct {
	*tables
	table, prefix string
	after         kv.Version // of its last event
	began         time.Time  // the present watch
	// state has the entries that a watch of the present state has got. It is nil once that has caught up.
	state map[string]kv.Entry
	// shown is what the node had at the last event, or at the beginning of the watch.
	shown changes
}

// watchDelay is the time in which a watcher that has caught up must get a visible change.
const watchDelay = 2 * time.Second

func (w *watcher) watch(ctx context.Context, p *process) error {
	w.state, w.began = nil, time.Now()
	if w.after == kv.PresentState || chance(10) {
		w.after, w.state = kv.PresentState, map[string]kv.Entry{}
	}
	w.shown, _ = p.visibleEnd().changes() // follows judges an unknown log
	var due changes
	for e, err := range openTable(p.Store(), w.table).Watch(ctx, w.prefix, w.after) {
		w.r.log("%s: the watcher of %s gets %d %s, version %d, %v", p.name, w.table, e.Kind, e.Key, e.Version, err)
		if !w.follows(p) {
			w.after = kv.PresentState
			return err
		}
		if err != nil {
			return w.end(p, err, due)
		}
		w.take(p, e)
		if deadline, _ := ctx.Deadline(); e.Kind == kv.CaughtUp && time.Until(deadline) > watchDelay {
			time.AfterFunc(time.Until(deadline)-watchDelay, func() {
				if p.serving == p {
					due, _ = p.visibleEnd().changes()
				}
			})
		}
	}
	return nil
}

// follows reports whether the rule can judge an event: the log of the node is known, and has lost no change since the
// last one.
func (w *watcher) follows(p *process) bool {
	if p.isDead || p.hasLostFiles {
		return false
	}
	now, isKnown := p.visibleEnd().changes()
	continues := isKnown && now.continues(w.shown)
	w.shown = now
	return w.r.judges("table-watch", !continues)
}

// next returns the first of some changes that the watcher still needs, or nil. That can be the drop of some keys.
func (w *watcher) next(all changes) *change {
	for i := len(all.upTo(w.after)); i < len(all); i++ {
		switch c := all[i]; {
		case c.table != w.table:
		case c.key == "" && !all[:i].isEmpty(w.table), c.key != "" && strings.HasPrefix(c.key, w.prefix):
			return c
		}
	}
	return nil
}

func (w *watcher) take(p *process, e kv.Event) {
	next := w.next(w.shown.upTo(e.Version))
	if state := w.shown.upTo(e.Version); w.state != nil && len(state) > 0 && e.Version > w.after {
		next = state[len(state)-1] // the present state leaves out the values that were replaced
	}
	switch {
	case e.Kind == kv.CaughtUp && w.state != nil:
		var listed []kv.Entry
		for _, key := range sortedKeys(w.state) {
			listed = append(listed, w.state[key])
		}
		found, rest := excerptOf(w.table, kv.ListOptions{Prefix: w.prefix}, listed)
		if state := w.shown.upTo(e.Version); len(rest) > 0 || !found.isIn(state) {
			w.fail("table-watch", "%s has caught up at %d with %v instead of %v", p.name, e.Version, found,
				state.latest(found))
		}
		w.state = nil
	case e.Kind == kv.CaughtUp:
		if next != nil || e.Version < w.after {
			w.fail("table-watch", "%s catches up from %d to %d without %v", p.name, w.after, e.Version, next)
		}
	case !next.is(w.table, e):
		w.fail("table-watch", "%s reports %s=%.8q (version %d) after %d, instead of %v", p.name, e.Key, e.Value,
			e.Version, w.after, next)
	case e.Kind == kv.KeyDeleted:
		delete(w.state, e.Key)
	case w.state != nil:
		w.state[e.Key] = e.Entry
	}
	w.after = e.Version
}

// is reports whether an event of a table reports a change, which may be nil.
func (c *change) is(table string, e kv.Event) bool {
	return c != nil && c.cell == cell{table, e.Key} && c.version == e.Version && c.value == string(e.Value) &&
		(c.value == "") == (e.Kind == kv.KeyDeleted)
}

// end checks that a watch has had a reason for its error, and that it has got the changes that were due.
func (w *watcher) end(p *process, err error, due changes) error {
	w.checkReadError(p, err)
	switch {
	case errors.Is(err, kv.ErrTooOld):
		logMin := kv.Version(parts.Of(p.Store()).Log.Min())
		hasReason := slices.ContainsFunc(w.shown, func(c *change) bool {
			isDrop, hasLeft := c.key == "" && c.version >= w.after, w.after < c.version && c.version <= logMin
			return c.table == w.table && (isDrop || hasLeft)
		})
		// A corrupt record may have been a change, or the summary of the changes.
		mayBeCorrupt := w.after < logMin && w.r.round.hasCorruption
		// A master lacks a version that the group has lost, or that is of its successor.
		isBeyond := p.reign != nil && int64(w.after) > p.logEnd()
		isTruncated := w.r.mayLose(time.Now()) && p.wasForked(period{from: w.began})
		if w.r.judges("table-too-old", !hasReason && (isBeyond || isTruncated || mayBeCorrupt)) && !hasReason {
			w.fail("table-too-old", "%s has all changes after %d: %v", p.name, w.after, err)
		}
		w.after = kv.PresentState
		return nil
	case errors.Is(err, context.DeadlineExceeded):
		mayWait := w.r.round.hasCorruption && w.r.round.damaged == p.machine
		if missed := w.next(due); w.r.judges("table-wakes", missed != nil && mayWait) && missed != nil {
			w.fail("table-wakes", "%s has not reported %v within %v", p.name, missed, watchDelay)
		}
		return nil
	}
	return err
}
