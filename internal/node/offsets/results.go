package offsets

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/store/parts"
)

// turns order the commits with results by their position. Each is checked, written and applied before the next one. The
// wait for the disk and the slaves comes afterwards, and is shared.
type turns struct {
	seed maphash.Seed
	all  [256]turn
}

// turn is a lock whose wait can be cancelled.
type turn chan struct{}

func newTurns() turns {
	t := turns{seed: maphash.MakeSeed()}
	for i := range t.all {
		t.all[i] = make(turn, 1)
	}
	return t
}

func (t *turns) of(p Position) turn { return t.all[maphash.Comparable(t.seed, p)%uint64(len(t.all))] }

func (t turn) take(ctx context.Context) error {
	select {
	case t <- struct{}{}: // also if ctx has ended: a consumer may stop its loop in its last batch
		return nil
	default:
	}
	select {
	case t <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (t turn) end() { <-t }

// commitResults is parts.Groups.Commit.
func (t *Table) commitResults(ctx context.Context, c parts.Commit, batch parts.Batch) error {
	p := Position{Topic: c.Topic, Group: c.Group, Queue: c.Queue}
	isRecorded, err := t.writeResults(ctx, p, c, batch)
	if errors.Is(err, warmlog.ErrMoved) { // the consumer goes on after the results that have moved its group
		t.ExpectLastResults(p)
		if end := t.HiddenResults(c.Group); end > 0 {
			return cmp.Or(batch.AwaitEarlier(end), err)
		}
	}
	if err != nil {
		return err
	}
	if isRecorded {
		if err := batch.Wait(); err != nil {
			t.ExpectLastResults(p)
			return err
		}
		if !batch.IsFlushed || !t.awaitsSlaveWithoutTable() {
			return nil
		}
	}
	return t.options.FlushTable(ctx)
}

// writeResults checks a commit, appends its batch, and moves the group. On a full disk, a commit without results needs
// no record.
func (t *Table) writeResults(
	ctx context.Context, p Position, c parts.Commit, batch parts.Batch,
) (isRecorded bool, err error) {
	term := t.log.Term()
	if c.Fault != nil { // first, because it needs no master
		at, _ := t.Offset(p)
		return false, fmt.Errorf("%w; %w", c.Fault, refusalOf(positions.Moved, p, c.To, at))
	}
	if !t.log.MayWrite() {
		return false, t.log.RefuseAsSlave()
	}
	if err := t.Await(ctx); err != nil {
		return false, err
	}
	turn := t.turns.of(p)
	if err := turn.take(ctx); err != nil {
		return false, err
	}
	defer turn.end()
	next, err := t.propose(p, c)
	if err != nil {
		return false, err
	}
	end, err := batch.Write(recordOfResults(&next))
	if err != nil && (batch.HasMessages || !errors.Is(err, warmlog.ErrNoSpace)) {
		return false, err
	}
	if isRecorded = err == nil; isRecorded {
		next.Results = end
	}
	changes := positions.Changes{Entries: []positions.Entry{next}}
	t.consumers.Apply(changes, func(e positions.Entry, _ *positions.Entry) (positions.Entry, bool) {
		return e, term == t.log.Term() // otherwise the log may have lost the batch, or the table reads it from there
	})
	if !isRecorded {
		t.consumers.Untake(changes)
	}
	return isRecorded, nil
}

// propose returns the entry after a commit with results, or why the commit is refused.
func (t *Table) propose(p Position, c parts.Commit) (positions.Entry, error) {
	verifiedIn := t.log.Generation(p.Topic, p.Queue, 0)
	isProven, err := c.Verify()
	if err := t.checkMark(p, &c.Mark, c.To); err != nil {
		return positions.Entry{}, err
	}
	if err := t.Reserve(p); err != nil { // the refusal of an unknown group can give it an offset, too
		return positions.Entry{}, err
	}
	next, outcome := t.consumers.Propose(p, t.origin(p, c), c.To, isProven, isFor(&c.Mark, p, c.To))
	if errors.Is(err, warmlog.ErrMoved) || verifiedIn != t.log.Generation(p.Topic, p.Queue, 0) {
		next.Offset, _ = t.Offset(p)
		outcome, err = positions.Moved, nil
	}
	return next, cmp.Or(err, refusalOf(outcome, p, c.To, next.Offset))
}
