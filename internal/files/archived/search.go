package archived

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/warmlog/warmlog/message"
)

// Target selects the first message of a queue that has at least a queue offset, a physical offset and a store time.
type Target struct {
	Offset, Physical, Time int64

	page int // no earlier one has it
}

// located is a span with its object.
type located struct {
	span
	*Object
	lost error // is set if the span is in a lost page; the object then has only the bounds of that page
}

// spans yields the spans of a queue that may have a target, from its offset on, and the error that ends them.
func (c *Client) spans(ctx context.Context, r *Root, name Name, t Target) iter.Seq2[located, error] {
	return func(yield func(located, error) bool) {
		q := r.Queues[name]
		t.Offset, t.Physical = max(t.Offset, q.First), max(t.Physical, q.Floor)
		for i := max(r.pageAt(t.Physical), t.page); i < len(r.pages) && t.Offset < q.Next; i++ {
			if r.pages[i].latest < t.Time {
				continue
			}
			found, err := c.findPage(ctx, r, &i, name, t.Offset)
			if err != nil {
				yield(located{}, err)
				return
			}
			for _, s := range found.spans {
				o := &found.objects[s.object]
				s.first = max(s.first, t.Offset)
				mayHave := s.first < s.next && o.To > t.Physical && o.Latest >= t.Time
				if mayHave && !yield(located{s, o, found.lost}, nil) {
					return
				}
			}
			t.Offset = max(t.Offset, found.next)
		}
	}
}

// paged is a queue in one page.
type paged struct {
	row
	objects []Object
	lost    error // see located
}

// inPage returns a queue in a page of a root, even in a lost one.
func (c *Client) inPage(ctx context.Context, r *Root, i int, name Name) (paged, error) {
	p, err := c.page(ctx, r, i)
	switch {
	case isCorrupt(err):
		return c.inLostPage(ctx, r, i, name, err)
	case err != nil:
		return paged{}, err
	}
	return paged{row: p.rows[name], objects: p.objects}, nil
}

// findPage advances an index to the first page in which a queue passes an offset, or to the open one. It tries the page
// at the index first, which is that of a sequential reader.
func (c *Client) findPage(ctx context.Context, r *Root, low *int, name Name, offset int64) (paged, error) {
	found := paged{row: r.open.rows[name], objects: r.open.objects}
	for high, probe := len(r.pages)-1, *low; *low < high; probe = (*low + high) / 2 {
		switch p, err := c.inPage(ctx, r, probe, name); {
		case err != nil:
			return paged{}, err
		case p.next > offset:
			found, high = p, probe
		default:
			*low = probe + 1
		}
	}
	return found, nil
}

// Run is consecutive messages of a queue.
type Run struct {
	First, Next int64  // queue offsets; both are the end of the queue if it has no such message
	Records     []byte // must not be changed
	IsBlock     bool   // Records is a whole block, so keeping it keeps no other bytes in memory
	// Corrupt is set instead of Records if the messages are lost.
	Corrupt *message.CorruptionError

	in located
}

// Seek returns the offset of a target, or the end of the queue. A corrupt message counts as the target.
func (c *Client) Seek(ctx context.Context, r *Root, name Name, t Target) (int64, error) {
	run, err := c.find(ctx, r, name, t, false)
	return run.First, err
}

// find returns the messages from a target on, up to the end of their block. Without needsRecords it reads no object
// if the catalogue shows where they begin.
func (c *Client) find(ctx context.Context, r *Root, name Name, t Target, needsRecords bool) (Run, error) {
	for at, err := range c.spans(ctx, r, name, t) {
		if err != nil {
			return Run{}, err
		}
		run := Run{First: at.first, Next: at.next, in: at}
		if !needsRecords && t.Time <= 0 && t.Physical <= max(at.From, r.Queues[name].Floor) {
			return run, nil
		}
		if at.lost != nil {
			run.Corrupt, err = skipped(at.lost)
			return run, err
		}
		if err = c.narrow(ctx, r, name, t, &run); errors.As(err, &run.Corrupt) {
			err = nil
		}
		if err != nil || run.First < run.Next {
			return run, err
		}
	}
	end := r.Queues[name].Next
	return Run{First: end, Next: end}, nil
}

// maxDemand is the size of the further pieces of its queue that a reader requests together with the one that it needs.
const maxDemand = 1 << 20

// narrow reduces a run from its whole span to the piece with a target, or to the messages that an error concerns.
func (c *Client) narrow(ctx context.Context, r *Root, name Name, t Target, run *Run) error {
	f, err := c.footer(r, run.in.Object).await(ctx, c)
	if err != nil {
		return err
	}
	pieces := f.pieces[name]
	for i, p := range pieces {
		if p.next <= run.First || p.last < t.Physical || p.latest < t.Time {
			run.First = max(run.First, p.next)
			continue
		}
		if p.first > run.First {
			run.Next = p.first
			break
		}
		along := min(maxDemand, c.cursors.share(c.blocks.budget)) / maxBlock
		last := pieces[min(i+int(along), len(pieces)-1)].block
		plain, err := c.loader.demand(r, f, p.block, last).await(ctx, c)
		if err == nil {
			err = c.eachRecord(f, p, plain, func(offset int64, v *message.View, rest []byte) bool {
				if offset >= run.First && v.PhysicalOffset() >= t.Physical && storeTime(v) >= t.Time {
					run.First, run.Records, run.IsBlock = offset, rest, len(rest) == len(plain)
				}
				return run.Records == nil
			})
		}
		if err != nil || run.Records != nil {
			run.Next = p.next
			return err
		}
		run.First = p.next
	}
	if run.First < run.Next {
		return c.corruption(f.key, 0, errOmitted)
	}
	return nil
}

// eachRecord passes the records of a piece in its plain block to each, until that returns false. rest begins with the
// record, and ends with the piece.
func (c *Client) eachRecord(
	f *footer, p piece, plain []byte, each func(offset int64, v *message.View, rest []byte) bool,
) (err error) {
	var v message.View
	for offset, rest := p.first, plain[p.offset:][:p.size]; offset < p.next; offset++ {
		if v, err = message.Decode(rest); err != nil {
			return c.corruption(f.key, f.blocks[p.block].offset, fmt.Errorf("%w: %w", errCorrupt, err))
		}
		if !each(offset, &v, rest) {
			break
		}
		rest = rest[v.Size():]
	}
	return nil
}

// Record returns a run with the record at a physical offset, or an empty one if no queue has such a message.
func (c *Client) Record(ctx context.Context, r *Root, physical int64) (run Run, err error) {
	p, err := c.page(ctx, r, r.pageAt(physical))
	if err != nil {
		run.Corrupt, err = skipped(err)
		return run, err
	}
	i := slices.IndexFunc(p.objects, func(o Object) bool { return o.From <= physical && physical < o.To })
	if i < 0 {
		return run, nil
	}
	if run.Records, err = c.recordIn(ctx, r, &p.objects[i], physical); errors.As(err, &run.Corrupt) {
		err = nil
	}
	return run, err
}

func (c *Client) recordIn(ctx context.Context, r *Root, o *Object, physical int64) (record []byte, _ error) {
	f, err := c.footer(r, o).await(ctx, c)
	if err != nil {
		return nil, err
	}
	locator, err := c.loader.demand(r, f, int64(len(f.blocks)-1), 0).await(ctx, c)
	if err != nil {
		return nil, err
	}
	block := locate(locator, physical)
	for name, pieces := range f.pieces {
		for _, p := range pieces {
			if p.block != block {
				continue
			}
			plain, err := c.loader.demand(r, f, block, 0).await(ctx, c)
			if live := r.live(name, o, span{first: p.first, next: p.next}); err == nil {
				err = c.eachRecord(f, p, plain, func(offset int64, v *message.View, _ []byte) bool {
					if v.PhysicalOffset() == physical && offset >= live.first {
						record = v.Raw()
					}
					return record == nil
				})
			}
			if err != nil || record != nil {
				return record, err
			}
		}
	}
	return nil, nil
}
