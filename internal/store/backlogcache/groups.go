package backlogcache

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/store/retention"
	"github.com/warmlog/warmlog/internal/store/view"
)

// forgetAfter is the time for which the runs of a group stay after it has lost its offsets. It may have been deleted,
// but after a restart its scheduler may also not be open yet, or its offsets may still be at another node.
const forgetAfter = 10 * time.Minute

// group has the positions of a consumer group at one moment.
type group struct {
	name      string
	positions []retention.Position
}

// activity is what the cache remembers of a group.
type activity struct {
	offsets int64 // their sum, which changes when the group moves
	// at is the end of the log when the group has last moved or had no backlog. It orders the groups without a clock.
	at int64
	// seen is the last time at which the group had offsets, or at which it was first missed.
	seen time.Time
}

// listGroups returns the groups, the most recently active one first, and how long the store took to list them.
func (c *Cache) listGroups(ctx context.Context) (_ []*group, took time.Duration, _ error) {
	positions, took, err := c.store.Positions(ctx, c.shrink) // the disk can fill during the wait
	if err != nil {
		return nil, took, err
	}
	var all []*group
	byName := map[string]*group{}
	for _, p := range positions {
		if byName[p.Group] == nil {
			byName[p.Group] = &group{name: p.Group}
			all = append(all, byName[p.Group])
		}
		byName[p.Group].positions = append(byName[p.Group].positions, p)
	}
	c.updateActivity(ctx, all)
	slices.SortFunc(all, func(a, b *group) int {
		return cmp.Or(cmp.Compare(c.activity[b.name].at, c.activity[a.name].at), cmp.Compare(a.name, b.name))
	})
	return all, took, nil
}

// updateActivity notes which groups have moved. Of the other groups it remembers only those that have runs.
func (c *Cache) updateActivity(ctx context.Context, groups []*group) {
	now, end, next := time.Now(), c.store.Dispatched(), make(map[string]activity, len(groups))
	for _, g := range groups {
		a, isKnown := c.activity[g.name]
		offsets, hasUnread := g.progress(ctx)
		switch {
		case !isKnown || a.at == 0: // the group was up to date until its oldest unread message arrived
			a.at = max(min(g.oldestUnread(ctx), end), 1)
		case offsets != a.offsets || !hasUnread:
			a.at = end
		}
		next[g.name] = activity{offsets: offsets, at: a.at, seen: now}
	}
	for _, r := range c.list() {
		for _, name := range r.Groups {
			if _, isListed := next[name]; !isListed {
				a := c.activity[name]
				a.seen = cmp.Or(a.seen, now)
				next[name] = a
			}
		}
	}
	c.activity = next
}

// progress returns the sum of the group's offsets, and whether one of them is before the end of its queue.
func (g *group) progress(ctx context.Context) (offsets int64, hasUnread bool) {
	for _, p := range g.positions {
		offsets += p.Next
		hasUnread = hasUnread || !p.IsImplied && p.Next < endOf(ctx, p.Queue)
	}
	return offsets, hasUnread
}

// oldestUnread returns the physical offset of the first record that the group has not read, or math.MaxInt64.
func (g *group) oldestUnread(ctx context.Context) int64 {
	oldest := int64(math.MaxInt64)
	for _, p := range g.positions {
		oldest = min(oldest, nextRecord(ctx, p))
	}
	return oldest
}

// nextRecord returns the physical offset of the record that a reader gets next. It is math.MaxInt64 at the end of the
// queue, and 0 if the queue cannot be read.
func nextRecord(ctx context.Context, p retention.Position) int64 {
	if p.Next >= endOf(ctx, p.Queue) {
		return math.MaxInt64
	}
	low, end, err := p.Queue.Bounds(ctx)
	switch {
	case err != nil:
		return 0
	case max(p.Next, low) >= end:
		return math.MaxInt64
	}
	return max(entryAt(p.Queue, max(p.Next, low)).Offset, 0)
}

// endOf returns the end of a queue, or 0 if it cannot be read. Its readers get that error.
func endOf(ctx context.Context, q view.Queue) int64 {
	end, _ := q.End(ctx)
	return end
}

// entryAt returns the entry at a queue offset, or the zero Entry if it cannot be read.
func entryAt(q view.Queue, off int64) consumequeue.Entry {
	if b, err := q.Entries(off, 1, nil); err == nil && len(b) >= consumequeue.EntrySize {
		return consumequeue.Decode(b)
	}
	return consumequeue.Entry{}
}

// removePassed deletes the runs that none of their groups needs any more.
func (c *Cache) removePassed(ctx context.Context, groups []*group) {
	listed := map[string]*group{}
	for _, g := range groups {
		listed[g.name] = g
	}
	needsFrom := map[string]int64{}
	need := func(name string) int64 {
		if g := listed[name]; g != nil {
			return g.oldestUnread(ctx)
		}
		if time.Since(c.activity[name].seen) < forgetAfter {
			return 0
		}
		return math.MaxInt64
	}
	passed := map[*run]bool{}
	for _, r := range c.list() {
		passed[r] = !slices.ContainsFunc(r.Groups, func(name string) bool {
			if _, isKnown := needsFrom[name]; !isKnown {
				needsFrom[name] = need(name)
			}
			return needsFrom[name] < r.To
		})
	}
	c.remove(func(r *run) bool { return passed[r] })
}
