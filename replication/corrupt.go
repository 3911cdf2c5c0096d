package replication

import (
	"context"
	"errors"
	"fmt"

	"github.com/warmlog/warmlog/internal/files/corrupt"
)

// corruptPart is the content of a frame of kind kindCorrupt: a part of a corrupt range that no connected node could
// repair. The receiver stores the same bytes, so that both logs have the same offsets.
type corruptPart struct {
	Bytes []byte `json:"bytes"`
	// Range is set in the last part. Zeros follow the bytes of all parts up to its end.
	Range *corrupt.Range `json:"range,omitempty"`
	// Visible is the high watermark of the sender, in the last part.
	Visible int64 `json:"visible,omitempty"`
}

// check verifies the records of the next block, and has corrupt ones repaired if a connected node has them. It returns
// the first range that is still corrupt, up to a physical offset, or nil.
func (f *feed) check(ctx context.Context, to int64) (*corrupt.Range, error) {
	repairs, until := f.n.repairs, min(to, f.next+blockSize)
	found, err := repairs.store.Verify(ctx, f.next, until)
	for asked := int64(-1); found != nil && found.From != asked; {
		f.isWary, asked = true, found.From
		repairs.ask(ctx, *found, f.link)
		found, err = repairs.store.Verify(ctx, f.next, until)
	}
	if found != nil {
		found.To = min(found.To, to)
	}
	return found, err
}

// sendCorrupt sends the corrupt range with which the log continues, and the high watermark.
func (f *feed) sendCorrupt(ctx context.Context, found corrupt.Range, visible int64) error {
	// The records of these deletions are lost.
	if err := f.link.sendDeletions(f.n.store.Deletions(), found.From+1, found.To); err != nil {
		return err
	}
	found, b, err := f.n.repairs.store.Export(ctx, found)
	if err != nil {
		return err
	}
	f.link.peer.sent.Store(found.To)
	for last := false; !last; {
		part := corruptPart{Bytes: b[:min(len(b), blockSize)]}
		b = b[len(part.Bytes):]
		if last = len(b) == 0; last {
			part.Range, part.Visible = &found, visible
		}
		if err := errors.Join(f.rate.wait(ctx, len(part.Bytes)), f.link.sendJSON(kindCorrupt, part)); err != nil {
			return err
		}
		f.link.peer.bytes.Add(int64(len(part.Bytes)))
	}
	f.next = found.To
	return nil
}

// corrupt processes a frame of kind kindCorrupt.
func (c *copier) corrupt(ctx context.Context, b []byte) error {
	part, err := decode[corruptPart](kindCorrupt, b)
	if err != nil {
		return err
	}
	size := c.n.store.SegmentSize()
	c.collected = append(c.collected, part.Bytes...)
	if len(c.partial) > 0 || int64(len(c.collected)) > size-c.next%size {
		return fmt.Errorf("%w: %d corrupt bytes for %d", errWire, len(c.collected), c.next)
	}
	c.link.peer.bytes.Add(int64(len(part.Bytes)))
	if part.Range == nil {
		return nil
	}
	store := c.n.repairs.store
	if err := store.Validate(*part.Range); err != nil || part.Range.From != c.next {
		wire := fmt.Errorf("%w: corrupt bytes for %d, the log continues at %d", errWire, part.Range.From, c.next)
		return errors.Join(wire, err)
	}
	if c.purpose == toFollow {
		c.shown, c.isShowDue = max(part.Visible, 0), true
		if err := c.show(); err != nil {
			return err
		}
	}
	if err := store.Import(ctx, *part.Range, c.collected); err != nil {
		return err
	}
	c.next, c.collected = part.Range.To, nil
	return c.acknowledge(ctx)
}
