package archived

import (
	"context"
	"slices"
)

// Lack is a page or an object that a root needs, and that the bucket does not have.
type Lack struct {
	Ref
	Key      string
	From, To int64  // physical offsets
	Losses   []Loss // by queue

	isPage    bool
	isAwaited bool // it is a page that was not given up; the readers of any other lack skip its messages
}

// Messages returns the number of its messages.
func (l Lack) Messages() (n int64) {
	for _, loss := range l.Losses {
		n += loss.To - loss.From
	}
	return n
}

// Lacks returns the lost pages of a root, and its objects that are missing or have a wrong size, in the order of the
// log. It reads no message.
func (c *Client) Lacks(ctx context.Context, r *Root) ([]Lack, error) {
	objects, err := c.list(ctx, dataFolder, r.Log)
	if err != nil {
		return nil, err
	}
	found := c.newInventory(r, objects)
	for i := range r.pages {
		if _, err := found.page(ctx, i); err != nil && !isCorrupt(err) {
			return nil, err
		}
	}
	return found.lacks, nil
}

// inventory compares the pages of a root with a list of the bucket.
type inventory struct {
	client  *Client
	root    *Root
	sizes   map[Ref]int64
	lacks   []Lack
	isInGap bool // the losses of an earlier page include those of the lost pages that follow it
}

func (c *Client) newInventory(r *Root, present []listed) *inventory {
	v := &inventory{client: c, root: r, sizes: make(map[Ref]int64, len(present))}
	for _, l := range present {
		v.sizes[l.Ref] = l.size
	}
	return v
}

// page returns the next page of the root, and notes its lacks.
func (v *inventory) page(ctx context.Context, i int) (*page, error) {
	r := v.root
	p, cause := v.client.page(ctx, r, i)
	if cause == nil {
		v.lacks, v.isInGap = append(v.lacks, r.missingIn(p, v.sizes)...), false
	}
	if !isCorrupt(cause) {
		return p, cause
	}
	ref := r.pages[i]
	_, awaited := skipped(cause)
	lack := Lack{Ref: ref.Ref, Key: r.key(pageFolder, ref.Ref).String(), From: r.pageBegin(i), To: ref.to}
	if lack.isAwaited, lack.isPage = awaited != nil, true; !v.isInGap {
		var err error
		if lack.Losses, err = v.client.lossesIn(ctx, r, i); err != nil {
			return nil, err
		}
	}
	v.lacks, v.isInGap = append(v.lacks, lack), v.isInGap || len(lack.Losses) > 0
	return nil, cause
}

// missingIn returns the objects of a page that have messages, but not their size in the bucket.
func (r *Root) missingIn(p *page, sizes map[Ref]int64) (all []Lack) {
	isMissing := func(o Object) bool { return sizes[o.Ref] != o.Size }
	if !slices.ContainsFunc(p.objects, isMissing) {
		return nil
	}
	losses := make([][]Loss, len(p.objects))
	for _, name := range sortedNames(p.rows) {
		for _, s := range p.rows[name].spans {
			o := &p.objects[s.object]
			if s = r.live(name, o, s); s.first < s.next && isMissing(*o) {
				losses[s.object] = append(losses[s.object], Loss{name, s.first, s.next})
			}
		}
	}
	for i, o := range p.objects {
		if len(losses[i]) > 0 {
			all = append(all, Lack{Ref: o.Ref, Key: r.KeyOf(o), From: o.From, To: o.To, Losses: losses[i]})
		}
	}
	return all
}

// Patch returns an empty draft that begins where a lack does, or nil if this draft no longer has that lack. The caller
// adds the log up to the end of the lack, passes the patch to [Draft.Mend], and closes it.
func (d *Draft) Patch(ctx context.Context, l Lack) (*Draft, error) {
	i := d.pageAt(l.From)
	p, err := d.client.page(ctx, &d.Root, i)
	switch {
	case err != nil && !isCorrupt(err):
		return nil, err
	case err != nil && d.pages[i].Ref != l.Ref:
		return nil, nil
	case err == nil && !slices.ContainsFunc(p.objects, func(o Object) bool { return o.Ref == l.Ref }):
		return nil, nil
	}
	patch := &Draft{client: d.client, commit: d.commit, now: d.now, lastID: d.lastID, isPatch: true}
	patch.Root = Root{
		Head: Head{Log: d.Log, End: l.From}, SegmentSize: d.SegmentSize, Queues: map[Name]Queue{}, Origin: d.Origin,
		pages: []pageRef{{to: l.From}}, open: &page{rows: map[Name]row{}},
	}
	return patch, nil
}

// Mend puts the objects of a patch in the place of a lack.
func (d *Draft) Mend(ctx context.Context, l Lack, patch *Draft) error {
	if err := patch.await(0); err != nil {
		return err
	}
	d.lastID, d.hasUploaded, d.IsChanged = patch.lastID, true, true
	i, old := d.pageAt(l.From), &page{rows: map[Name]row{}}
	if l.isPage {
		for name, q := range patch.Queues {
			old.rows[name] = row{next: q.Next}
		}
	} else if p, err := d.client.page(ctx, &d.Root, i); err != nil {
		return err
	} else {
		old = p
	}
	mended := &page{rows: map[Name]row{}}
	mended.take(old, func(o *Object) bool { return o.To <= l.From })
	mended.take(patch.open, func(*Object) bool { return true })
	mended.take(old, func(o *Object) bool { return o.From >= l.To })
	if len(mended.objects) == 0 && i < len(d.pages)-1 {
		d.pages = slices.Delete(d.pages, i, i+1)
		return nil
	}
	d.pages[i].due = atOnce // the log can have messages that have expired in the archive
	return d.setPage(ctx, i, mended)
}

// take appends some objects of another page.
func (p *page) take(from *page, selects func(*Object) bool) {
	part := from.filter(func(_ Name, s span) span {
		if !selects(&from.objects[s.object]) {
			return span{}
		}
		return s
	})
	for name, r := range part.rows {
		own := p.rows[name]
		for _, s := range r.spans {
			s.object += int64(len(p.objects))
			own.spans = append(own.spans, s)
		}
		own.next = max(own.next, r.next)
		p.rows[name] = own
	}
	p.objects = append(p.objects, part.objects...)
}
