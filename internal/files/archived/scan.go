package archived

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/warmlog/warmlog/message"
)

// Objects yields the objects in the order of the log. It continues after the corruption of a page.
func (c *Client) Objects(ctx context.Context, r *Root) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		for i := range r.pages {
			p, err := c.page(ctx, r, i)
			if err != nil {
				if !yield(Object{}, err) || !isCorrupt(err) {
					return
				}
				continue
			}
			for _, o := range p.objects {
				if !yield(o, nil) {
					return
				}
			}
		}
	}
}

// scan reads a whole object, and passes its messages that are not removed to each, queue by queue. It returns the
// errors of the parts that it cannot read, without repetitions.
func (c *Client) scan(
	ctx context.Context, r *Root, o *Object, each func(_ Name, offset int64, _ *message.View),
) (faults []error) {
	f, err := c.footer(r, o).await(ctx, c)
	if err != nil {
		return []error{err}
	}
	note := func(err error) {
		if err != nil && (len(faults) == 0 || !errors.Is(faults[len(faults)-1], err)) {
			faults = append(faults, err)
		}
	}
	blocks := make([][]byte, len(f.blocks))
	c.readBlocks(ctx, r, f, 0, int64(len(blocks)-1), func(i int64, plain []byte, err error) {
		blocks[i] = plain
		note(err)
	})
	for _, name := range sortedNames(f.pieces) {
		for _, p := range f.pieces[name] {
			if blocks[p.block] == nil {
				continue
			}
			live := r.live(name, o, span{first: p.first, next: p.next})
			note(c.eachRecord(f, p, blocks[p.block], func(offset int64, v *message.View, _ []byte) bool {
				if v.Check() != nil || !v.Is(name.Topic, name.ID, offset) {
					note(c.corruption(f.key, f.blocks[p.block].offset, fmt.Errorf("%w: invalid record", errCorrupt)))
					return false
				}
				if offset >= live.first {
					each(name, offset, v)
				}
				return true
			}))
		}
	}
	return faults
}

// Records yields the errors of an object, and then its messages that are not removed, in the order of the log. Only
// corruption lets it continue.
func (c *Client) Records(ctx context.Context, r *Root, o Object) iter.Seq2[*message.View, error] {
	return func(yield func(*message.View, error) bool) {
		var all []message.View
		for _, err := range c.scan(ctx, r, &o, func(_ Name, _ int64, v *message.View) { all = append(all, *v) }) {
			if !yield(nil, err) || !isCorrupt(err) {
				return
			}
		}
		slices.SortFunc(all, func(a, b message.View) int { return cmp.Compare(a.PhysicalOffset(), b.PhysicalOffset()) })
		for i := range all {
			isRepeated := i > 0 && all[i-1].PhysicalOffset() == all[i].PhysicalOffset() // it is in several queues
			if !isRepeated && !yield(&all[i], nil) {
				return
			}
		}
	}
}

// Verify reads all that a published root needs, with the copies of the catalogue, and yields each corruption. Any
// other error ends it.
func (c *Client) Verify(ctx context.Context, r *Root) iter.Seq[error] {
	return func(yield func(error) bool) {
		goesOn := true
		report := func(err error) {
			if err != nil && goesOn {
				goesOn = yield(err) && isCorrupt(err)
			}
		}
		_, err := getDescription[Root](ctx, c, r.key(rootFolder, r.Root), 0, toEnd)
		report(err)
		if _, err := getDescription[Root](ctx, c, r.key(headFolder, r.claim()), 0, toEnd); !errors.Is(err, errMissing) {
			report(err) // a running master withdraws this copy with its next change
		}
		_, err = c.Config(ctx, r)
		report(err)
		for i := 0; i < len(r.pages) && goesOn; i++ {
			p := r.open
			if i < len(r.pages)-1 {
				original, err := getDescription[page](ctx, c, r.key(pageFolder, r.pages[i].Ref), 0, toEnd)
				report(err)
				p, err = getDescription[page](ctx, c, r.key(copyFolder, r.pages[i].Ref), 0, toEnd)
				report(err)
				p = cmp.Or(original, p, &page{})
			}
			live, _ := r.count(p)
			for j := 0; j < len(p.objects) && goesOn; j++ {
				if live[j] == 0 { // no reader needs it
					continue
				}
				for _, err := range c.verifyObject(ctx, r, &p.objects[j], live[j]) {
					report(err)
				}
			}
		}
	}
}

// verifyObject returns the errors of an object that should have a number of messages.
func (c *Client) verifyObject(ctx context.Context, r *Root, o *Object, missing int64) []error {
	faults := c.scan(ctx, r, o, func(Name, int64, *message.View) { missing-- })
	if len(faults) == 0 && missing != 0 {
		return []error{c.corruption(r.key(dataFolder, o.Ref), 0, fmt.Errorf("%w (%d messages)", errOmitted, missing))}
	}
	return faults
}

// count returns the numbers of the live and of the removed messages, for each object of a page.
func (r *Root) count(p *page) (live, removed []int64) {
	live, removed = make([]int64, len(p.objects)), make([]int64, len(p.objects))
	for name, row := range p.rows {
		for _, s := range row.spans {
			first := r.live(name, &p.objects[s.object], s).first
			live[s.object] += s.next - first
			removed[s.object] += first - s.first
		}
	}
	return live, removed
}
