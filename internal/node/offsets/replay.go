package offsets

import (
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/message"
)

// A record of commits is merged like the table of another node, so applying one twice does no harm. A master has its
// own commits in the table at once. So records only have to be read when the role or the epoch changes, and before the
// table is saved. The node also reads them twice a second, so that little is left then.

// CatchUp applies the new records of commits, and the entries of other nodes that have waited for them.
func (t *Table) CatchUp() {
	_, _ = t.catchUp(t.ctx) // a later call tries again, and saves report the error
	if t.isMergeDue.Swap(false) {
		t.MergeAgain()
	}
}

// catchUp returns the source of the table afterwards, also with an error.
func (t *Table) catchUp(ctx context.Context) (positions.Source, error) {
	err := t.follow(ctx)
	t.followMu.Lock()
	defer t.followMu.Unlock()
	if err == nil {
		err = t.applyVisibleLocked(ctx)
	}
	if err == nil {
		t.applyEarlyLocked()
	}
	return t.source, err
}

// applyVisibleLocked applies the visible records that the table lacks.
func (t *Table) applyVisibleLocked(ctx context.Context) error {
	_, visible := t.log.Bounds()
	if visible == t.readUpTo || !t.log.HasRecords() {
		return nil
	}
	err := t.read(t.log.Records(ctx, t.source.Applied), func(changes positions.Changes, end int64) {
		t.apply(changes)
		t.source.Applied = end
	})
	if err == nil {
		t.readUpTo = visible
	}
	return err
}

// applyAllLocked also applies the records that a new master still hides. Their commits may have been acknowledged.
func (t *Table) applyAllLocked(ctx context.Context) error {
	_, visible := t.log.Bounds()
	t.readUpTo = -1
	if !t.log.MayWrite() {
		return t.applyVisibleLocked(ctx)
	}
	if err := t.log.Dispatch(ctx); err != nil || !t.log.HasRecords() {
		return err
	}
	if err := t.applyVisibleLocked(ctx); err != nil {
		return err
	}
	return t.read(t.log.HiddenRecords(ctx, visible), func(changes positions.Changes, _ int64) { t.apply(changes) })
}

func (t *Table) apply(changes positions.Changes) { t.wake(t.positions.Apply(changes, nil)) }

// wake wakes the running consumers of groups that were moved.
func (t *Table) wake(groups []string) {
	for _, group := range groups {
		t.options.Moved(group)
	}
}

// read calls each with the changes in some records, and the physical offset after each. It skips records that cannot be
// read: their groups then have older offsets.
func (t *Table) read(records iter.Seq2[*message.View, error], each func(_ positions.Changes, end int64)) error {
	for v, err := range records {
		var changes positions.Changes
		if err == nil {
			changes, err = decodeRecord(v)
		}
		switch {
		case err == nil:
			each(changes, endOf(v))
		case !errors.Is(err, warmlog.ErrCorrupt) && !errors.Is(err, errMalformed):
			return err
		case err.Error() != t.lastSkipped: // the last record is read again until another one follows
			t.lastSkipped = err.Error()
			t.options.Logger.Warn("a record of commits is skipped; a group may get messages again", "error", err)
		}
	}
	return nil
}

// applyEarlyLocked applies the entries of other nodes whose results or deletions the log has reached since.
func (t *Table) applyEarlyLocked() {
	end := t.log.End()
	var due positions.Changes
	t.peersMu.Lock()
	for _, p := range t.peers {
		p.early = slices.DeleteFunc(p.early, func(e positions.Entry) bool {
			isDue := reach(e) <= end && p.epoch == t.source.Epochs.Last()
			if isDue {
				due.Entries = append(due.Entries, e)
			}
			return isDue
		})
	}
	t.peersMu.Unlock()
	if !due.IsEmpty() {
		t.apply(due)
	}
}

// firstSearch is the number of bytes at the end of the log in which findNewest begins.
const firstSearch = 1 << 20

// findNewest returns the newest entries of some keys in the log. It reads ever longer ends of it, until it has them
// all.
func (t *Table) findNewest(ctx context.Context, keys []Position) (map[Position]*positions.Entry, error) {
	newest := make(map[Position]*positions.Entry, len(keys))
	if len(keys) == 0 || !t.log.HasRecords() {
		return newest, nil
	}
	for _, k := range keys {
		newest[k] = nil
	}
	note := func(changes positions.Changes, _ int64) {
		for i := range changes.Entries {
			e := &changes.Entries[i]
			if _, isWanted := newest[e.Key]; isWanted {
				newest[e.Key] = e
			}
		}
	}
	first, visible := t.log.Bounds()
	if err := t.log.Dispatch(ctx); err != nil {
		return nil, err
	}
	for length := int64(firstSearch); ; length *= 4 {
		from := max(first, visible-length)
		if err := t.read(t.log.Records(ctx, from), note); err != nil {
			return nil, err
		}
		if err := t.read(t.log.HiddenRecords(ctx, visible), note); err != nil {
			return nil, err
		}
		if from == first || !slices.ContainsFunc(keys, func(k Position) bool { return newest[k] == nil }) {
			return newest, nil
		}
	}
}
