package archived

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// A root stays in the bucket with its objects until its successor is older than the time of grace. So the bucket has
// each state of a branch from that time on.

// statesOf returns the roots that may be a head or its ancestors, the oldest first. all has the published heads.
func (c *Client) statesOf(ctx context.Context, head Published, all []Published) ([]listed, error) {
	roots, err := c.list(ctx, rootFolder, head.Root.Log)
	known := branchesOf(all)
	known[head.Root.Branch] = true
	roots = slices.DeleteFunc(roots, func(l listed) bool {
		return l.Commit > head.Root.Root.Commit || known.writerOf(l.key) != head.Root.Branch
	})
	slices.SortFunc(roots, byCommit)
	return roots, err
}

// firstState returns the first of some listed roots that is a head or its ancestor, and that fits. It returns nil if
// there is none.
func (c *Client) firstState(
	ctx context.Context, head Published, states []listed, fits func(*Root) bool,
) (_ *Root, index int, _ error) {
	for i, l := range states {
		r, err := getDescription[Root](ctx, c, l.key, 0, toEnd)
		if err != nil && !isCorrupt(err) {
			return nil, 0, err
		}
		if err == nil && head.Root.descendsFrom(r.claim()) && fits(r) {
			r.standIn = l.key
			return r, i, nil
		}
	}
	return nil, len(states), nil
}

func anyState(*Root) bool { return true }

// Times returns the times of the states of a head that [Client.At] finds, the earliest first. They are by the clock of
// the bucket. others has the other published heads.
func (c *Client) Times(ctx context.Context, head Published, others []Published) (all []time.Time, _ error) {
	states, err := c.statesOf(ctx, head, others)
	if err != nil {
		return nil, err
	}
	_, first, err := c.firstState(ctx, head, states, anyState)
	for _, l := range states[first:] {
		all = append(all, l.modified)
	}
	slices.SortFunc(all, time.Time.Compare)
	return all, err
}

// At returns a head as it was at a time, with the time at which that state was written.
func (c *Client) At(ctx context.Context, head Published, others []Published, t time.Time) (Published, error) {
	states, err := c.statesOf(ctx, head, others)
	if err != nil {
		return head, err
	}
	// Users and the JSON of the commands have times in milliseconds.
	states = slices.DeleteFunc(states, func(l listed) bool { return l.modified.UnixMilli() > t.UnixMilli() })
	slices.Reverse(states)
	r, i, err := c.firstState(ctx, head, states, anyState)
	if err != nil {
		return head, err
	}
	if r != nil {
		head.Root, head.Modified = r, states[i].modified
		return head, nil
	}
	times, err := c.Times(ctx, head, others)
	if err != nil {
		return head, err
	}
	const format = "%v has no state of the branch %v from %s or before; the earliest one is from %s"
	earliest := append(times, head.Modified)[0]
	return head, fmt.Errorf(format, c.bucket, head.Root.Branch, timestamp(t), timestamp(earliest))
}

// timestamp returns a time in a form that the commands accept.
func timestamp(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.999Z07:00") }
