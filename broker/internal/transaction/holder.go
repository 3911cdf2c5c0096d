package transaction

import (
	"context"
	"errors"
	"slices"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/internal/node/journal"
	"github.com/warmlog/warmlog/internal/store/work"
)

// The tables of leaseGroup, as package group defines them. A copy replaces an original in one write, which that package
// cannot make.
var (
	cursor    = journal.Key{Kind: journal.Cursors, Group: leaseGroup, Topic: protocol.HalfTopic}
	leases    = journal.Key{Kind: journal.Leases, Group: leaseGroup, Topic: protocol.HalfTopic}
	completed = journal.Key{Kind: journal.Completed, Group: leaseGroup, Topic: protocol.HalfTopic}
)

// holder is the [work.Holder] of the half messages of open transactions. The journal itself keeps their copies.
type holder struct{ c *Coordinator }

func (holder) Topic() string { return protocol.HalfTopic }

// termClaim is the claim of the open transactions in a term.
type termClaim struct {
	term  int64
	claim work.Claim
}

// Claims is empty before the first round of checks of a term.
func (h holder) Claims() []work.Claim {
	if last := h.c.claim.Load(); last != nil && last.term == h.c.o.Store.Replica().Term() {
		return []work.Claim{last.claim}
	}
	return nil
}

func (h holder) Oldest(ctx context.Context, class work.Class) (int64, error) {
	c := h.c
	if err := c.resume(ctx, class); err != nil {
		return 0, err
	}
	at, err := c.group.As(class).Position(ctx, protocol.HalfTopic, 0)
	if err != nil {
		return 0, err
	}
	low, high, err := c.o.Bounds(protocol.HalfTopic, 0)
	if err != nil || max(at.Oldest, low) >= high {
		return work.Nothing, err
	}
	physical, _, err := c.o.Store.Locate(ctx, protocol.HalfTopic, 0, at.Oldest)
	if errors.Is(err, warmlog.ErrCorrupt) { // Release gives it up
		physical, _ = c.o.Store.Bounds()
		return physical, nil
	}
	return physical, err
}

func (h holder) Release(ctx context.Context, class work.Class, below int64) error {
	c := h.c
	if err := c.resume(ctx, class); err != nil {
		return err
	}
	leased, next, err := c.openOffsets(ctx, class)
	if err != nil {
		return err
	}
	low, high, err := c.o.Bounds(protocol.HalfTopic, 0)
	if err != nil {
		return err
	}
	slices.Sort(leased)
	for _, offset := range leased {
		if more, err := c.releaseHalf(ctx, class, offset, below); !more || err != nil {
			return err
		}
	}
	for offset := max(next, low); offset < high; offset++ {
		if more, err := c.releaseHalf(ctx, class, offset, below); !more || err != nil {
			return err
		}
	}
	return nil
}

// openOffsets returns the queue offsets of the leased half messages, and the first one that was never leased.
func (c *Coordinator) openOffsets(ctx context.Context, class work.Class) (leased []int64, next int64, err error) {
	err = c.o.Journal.Do(ctx, class, func(st *journal.State) error {
		for row := range st.Table(leases).All() {
			leased = append(leased, row.ID)
		}
		row, _ := st.Table(cursor).First()
		next = row.Value
		return nil
	})
	return leased, next, err
}

// releaseHalf copies the half message at a queue offset, unless its transaction has ended. The caller has done that for
// all lower offsets. more is false if the message is not below a physical offset.
func (c *Coordinator) releaseHalf(ctx context.Context, class work.Class, offset, below int64) (more bool, err error) {
	half, err := c.readHalf(ctx, offset)
	if errors.Is(err, warmlog.ErrCorrupt) || errors.Is(err, errNoRecord) {
		return true, c.giveUp(ctx, class, offset, err)
	}
	if err != nil || half.PhysicalOffset() >= below {
		return false, err
	}
	// The records that make it obsolete may be deleted before its next check.
	if obsolete, err := c.dropObsolete(ctx, class, half); obsolete || err != nil {
		return true, err
	}
	return true, c.o.Journal.Do(ctx, class, func(st *journal.State) error {
		return c.copyHalf(ctx, class, st, half)
	})
}

// copyHalf completes a half message for the group, and keeps its transaction open with a copy.
func (c *Coordinator) copyHalf(ctx context.Context, class work.Class, st *journal.State, half *halfMessage) error {
	offset := half.QueueOffset()
	row := journal.Row{ID: half.PhysicalOffset(), Value: half.PhysicalOffset()}
	row.Due = c.o.Store.Now().Add(c.untilFirstCheck(half)).UnixMilli()
	end := journal.Change{Key: cursor, Row: journal.Row{Value: offset + 1}}

	lease, isLeased := st.Table(leases).Get(offset)
	next, _ := st.Table(cursor).First()
	_, isCompleted := st.Table(completed).Get(offset)
	switch {
	case isLeased:
		end = deletion(leases, offset)
		if checks := lease.Value - 1; checks > 0 { // the first lease is no check
			row.Due, row.Token = lease.Due, checks
		}
	case offset < next.Value:
		return nil
	case isCompleted:
		return st.Write(ctx, class, nil, end, deletion(completed, offset))
	}
	if half.PhysicalOffset() < st.Generation(realQueue(half)) { // the tombstone can expire before a copy
		return st.Write(ctx, class, nil, end)
	}
	return st.Write(ctx, class, half.copy(), journal.Change{Op: journal.Attach, Key: copies, Row: row}, end)
}

// publishClaim stores the result of holder.Claims.
func (c *Coordinator) publishClaim(ctx context.Context) error {
	term := c.o.Store.Replica().Term()
	leased, next, err := c.openOffsets(ctx, owed)
	if err != nil {
		return err
	}
	claim := work.Claim{From: next, Messages: int64(len(leased))}
	sizes := make(map[int64]int32, len(leased))
	for _, offset := range leased {
		size, known := c.sizes[offset]
		if !known {
			if half, err := c.readHalf(ctx, offset); err == nil { // its check reports an error
				size = int32(half.Size())
			}
		}
		sizes[offset] = size
		claim.Bytes += int64(size)
	}
	c.sizes = sizes
	c.claim.Store(&termClaim{term, claim})
	return nil
}

// IsCovered reports whether Cover has succeeded in this term.
func (c *Coordinator) IsCovered() bool { return c.covered.Load() == c.o.Store.Replica().Term() }

// Cover makes the keep point of the journal cover the present half messages and all later ones, so that slaves keep
// them. The broker calls it before it confirms the first half message of a term. Retention repeats it in each run, and
// reports a failure.
func (c *Coordinator) Cover(ctx context.Context) {
	term := c.o.Store.Replica().Term()
	oldest, err := holder{c}.Oldest(ctx, work.Class{})
	if err == nil && oldest != work.Nothing && c.work.Hold(ctx, oldest) == nil {
		c.covered.Store(term)
	}
}
