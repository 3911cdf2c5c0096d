package archived

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
)

// The root that a head names can be missing. The master has deleted it if the head is that of an old backup, or of a
// slave that has long been away. And a copy of a bucket may not have it yet. The nearest root of the same branch then
// stands in for it. A root of another branch does so only if that has come from the head, has taken the archive over,
// and the branch of the head is gone. Otherwise a take-over would make all earlier backups useless.

// IsOf reports whether a root was loaded or written for a head.
func (r *Root) IsOf(h Head) bool { return r.loadedFor == h }

// Load returns the catalogue of a head, without the objects beyond the End of that head.
//
// If its root is missing, the first descendant that the bucket still has stands in. It has the same messages below End,
// except for those that were removed since. Without one, the error is an [ErrNoRoot].
func (c *Client) Load(ctx context.Context, h Head) (*Root, error) {
	if h.Root == (Ref{}) {
		return &Root{Head: h, Queues: map[Name]Queue{}, pages: []pageRef{{to: h.End}}, open: &page{}, loadedFor: h}, nil
	}
	r, err := getDescription[Root](ctx, c, h.key(rootFolder, h.Root), 0, toEnd)
	if err == nil {
		r.standIn = r.key(headFolder, r.claim())
	} else if isCorrupt(err) {
		r, err = c.findDescendant(ctx, h)
	}
	if err != nil {
		return nil, err
	}
	if end := min(cmp.Or(h.Cut, h.End), h.End); end < r.End {
		err = c.cut(ctx, r, end)
	}
	r.standFor(h)
	return r, err
}

// standFor gives a root that was just read the place of a head in its branch.
func (r *Root) standFor(h Head) {
	if i := slices.IndexFunc(r.ancestors, func(a Ref) bool { return a.ID == h.Writer }); i >= 0 {
		r.ancestors = r.ancestors[:i]
	}
	r.Head, r.loadedFor = h, h
}

func (c *Client) findDescendant(ctx context.Context, h Head) (*Root, error) {
	all, err := c.headsOf(ctx, h.Log)
	descends := func(r *Root) bool { return r.descendsFrom(h.claim()) }
	if i := slices.IndexFunc(all, func(p Published) bool { return descends(p.Root) }); i >= 0 {
		return c.nearest(ctx, all[i], all, h, descends)
	}
	if i := slices.IndexFunc(all, func(p Published) bool { return p.Continues(h) }); i >= 0 {
		r, err := c.nearest(ctx, all[i], all, h, anyState)
		r.Origin, r.ancestors, r.inherited = Origin{Branch: h.Branch}, nil, nil // the head gets only the objects
		return r, err
	}
	if err == nil || isCorrupt(err) {
		err = c.CheckOwner(ctx, h.Log)
	}
	return nil, cmp.Or(err, fmt.Errorf("%s: %w", c.nameOf(h.key(rootFolder, h.Root)), ErrNoRoot))
}

// nearest returns the earliest state of a published head that fits and is not before h. all has the published heads.
func (c *Client) nearest(
	ctx context.Context, p Published, all []Published, h Head, fits func(*Root) bool,
) (*Root, error) {
	states, err := c.statesOf(ctx, p, all)
	if err != nil {
		return p.Root, err
	}
	states = slices.DeleteFunc(states, func(l listed) bool { return l.Commit < h.Root.Commit })
	r, _, err := c.firstState(ctx, p, states, fits)
	return cmp.Or(r, p.Root), err
}

// LoadEarlier is Load for a bucket that lacks the last changes. It returns the root of the last of some earlier heads
// that the bucket has, or nil. That root keeps its End, so the caller uploads the rest of its log again.
func (c *Client) LoadEarlier(ctx context.Context, h Head, earlier iter.Seq[Head]) (*Root, error) {
	roots, err := c.list(ctx, rootFolder, h.Log)
	if err != nil || len(roots) == 0 {
		return nil, err
	}
	isPresent := map[Ref]bool{}
	for _, l := range roots {
		isPresent[l.Ref] = true
	}
	var last Head
	for one := range earlier {
		if one.Log == h.Log && one.Branch == h.Branch && one.Root.Commit < h.Root.Commit && isPresent[one.Root] {
			last = one
		}
	}
	if !last.Exists() {
		return nil, nil
	}
	r, err := c.Load(ctx, last)
	if err != nil {
		return nil, err
	}
	if r.Writer != h.Writer {
		r.ancestors = append(r.ancestors, r.claim())
	}
	r.standIn, r.loadedFor = r.key(rootFolder, r.Root), h
	r.Root, r.Writer = h.Root, h.Writer // so the next root also replaces the missing one, should that still arrive
	return r, nil
}

// cut takes the objects beyond a physical offset out of a root that was just read. The ends of its queues stay too
// high, until a writer calls [Draft.Number].
func (c *Client) cut(ctx context.Context, r *Root, end int64) error {
	i := r.pageAt(end)
	last, err := c.page(ctx, r, i)
	if err != nil {
		return err
	}
	r.open = last.filter(func(_ Name, s span) span {
		if last.objects[s.object].To > end {
			return span{}
		}
		return s
	})
	r.pages = append(r.pages[:i], r.open.describe(pageRef{to: end, due: r.pages[i].due}))
	r.Latest = slices.MaxFunc(r.pages, func(a, b pageRef) int { return cmp.Compare(a.latest, b.latest) }).latest
	maps.DeleteFunc(r.Queues, func(_ Name, q Queue) bool { return q.Floor >= end })
	return nil
}
