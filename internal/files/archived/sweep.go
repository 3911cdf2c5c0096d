package archived

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"
)

// Swept is the result of a sweep.
type Swept struct {
	Forks []string // the roots that other copies of the log have published
	// Outdated is a commit after which the caller should write a new root, or 0. Either a fork descends from the own
	// root, and would delete its objects. Or unused objects of later commits stay until then.
	Outdated int64
}

// Sweep deletes the objects of a log that nothing has needed for the time of grace. own is the last root that the
// caller has published. These objects stay:
//
//   - all of other logs, and all with keys that this package does not use
//   - those that own needs, or a fork: a published root that is no ancestor of own
//   - those that their last ancestors from before that time have needed, for nodes with an outdated head
//   - those that were written since, or for a later commit than own, which may belong to a draft
//
// Only the clock of the bucket counts, so Sweep needs no state, and a wrong clock of a node deletes nothing. It
// deletes nothing either if a page of own or of a fork cannot be read.
func (c *Client) Sweep(ctx context.Context, own *Root, grace time.Duration) (Swept, error) {
	s := sweep{Client: c, own: own, needed: map[Ref]bool{}}
	if err := c.Probe(ctx, own); err != nil {
		return s.Swept, err
	}
	if err := c.Publish(ctx, own); err != nil { // its new time is that of the bucket
		return s.Swept, err
	}
	now, err := s.markHeads(ctx)
	if err != nil {
		return s.Swept, err
	}
	var old []key
	err = c.list(ctx, "", func(l listed) {
		if l.log != own.Log || l.folder == headFolder || !l.modified.Before(now.Add(-grace)) {
			return
		}
		if l.Commit > own.Root.Commit && len(s.Forks) == 0 {
			s.Outdated = max(s.Outdated, l.Commit)
		}
		if l.folder == rootFolder {
			s.oldRoots = append(s.oldRoots, l.key)
		} else if !s.needed[l.Ref] {
			old = append(old, l.key)
		}
	})
	if err != nil {
		return s.Swept, err
	}
	return s.Swept, s.deleteUnneeded(ctx, old)
}

// sweep is one call of Sweep.
type sweep struct {
	*Client
	own      *Root
	forks    []*Root
	oldRoots []key // from before the time of grace
	needed   map[Ref]bool
	Swept
}

// markHeads marks what the published roots need, and withdraws the ancestors of own. It returns the time of the
// bucket, or the zero time if own was withdrawn in the meantime.
func (s *sweep) markHeads(ctx context.Context) (now time.Time, _ error) {
	heads, err := s.listHeads(ctx)
	for _, l := range heads {
		switch {
		case err != nil || l.log != s.own.Log:
		case l.ID == s.own.Writer && l.Commit >= s.own.Root.Commit: // a later one needs only later objects besides
			now = l.modified
		case s.own.descendsFrom(l.Ref):
			err = s.delete(ctx, l.key)
		default:
			err = s.markFork(ctx, l.key)
		}
	}
	if err != nil {
		return now, err
	}
	return now, s.mark(ctx, s.own)
}

func (s *sweep) markFork(ctx context.Context, k key) error {
	s.Forks = append(s.Forks, s.nameOf(k))
	fork, err := s.getPublished(ctx, k)
	if err != nil {
		return err
	}
	if s.forks = append(s.forks, fork); fork.descendsFrom(s.own.claim()) {
		s.Outdated = s.own.Root.Commit
	}
	return s.mark(ctx, fork)
}

// mark notes the objects that a root needs.
func (s *sweep) mark(ctx context.Context, r *Root) error {
	s.needed[r.Root], s.needed[r.config] = true, true
	for i, ref := range r.pages {
		if i < len(r.pages)-1 && s.needed[ref.Ref] {
			continue
		}
		p, err := s.page(ctx, r, i)
		if err != nil {
			return err
		}
		s.needed[ref.Ref] = true
		for _, o := range p.objects {
			s.needed[o.Ref] = true
		}
	}
	return nil
}

// markPast marks the last old ancestor of a published root, and returns its commit, or 0. A root of another copy says
// nothing about this one, whatever its commit is. If the published root is old itself, it needs no further object.
func (s *sweep) markPast(ctx context.Context, published *Root) (last int64, _ error) {
	if slices.ContainsFunc(s.oldRoots, func(k key) bool { return k.Ref == published.Root }) {
		return math.MaxInt64, nil
	}
	for _, k := range s.oldRoots {
		if k.Commit < last || k.Commit >= published.Root.Commit {
			continue
		}
		r, err := getDescription[Root](ctx, s.Client, k, 0, toEnd)
		if err == nil && published.descendsFrom(r.claim()) {
			last, err = k.Commit, s.mark(ctx, r)
		}
		if err != nil && !isCorrupt(err) {
			return 0, err
		}
	}
	return last, nil
}

// deleteUnneeded deletes the old roots and some other old objects, unless they were needed within the time of grace.
// Roots go first, so that a reader which still finds its root can trust that a missing object is lost.
func (s *sweep) deleteUnneeded(ctx context.Context, others []key) error {
	slices.SortFunc(s.oldRoots, func(a, b key) int { return cmp.Compare(b.Commit, a.Commit) })
	last := s.own.Root.Commit // the objects for a later root can be older than that root
	for _, published := range append(s.forks, s.own) {
		commit, err := s.markPast(ctx, published)
		if err != nil {
			return err
		}
		last = min(last, commit)
	}
	for _, k := range append(s.oldRoots, others...) {
		if s.needed[k.Ref] || k.Commit > last {
			continue
		}
		if err := s.delete(ctx, k); err != nil {
			return err
		}
	}
	return nil
}
