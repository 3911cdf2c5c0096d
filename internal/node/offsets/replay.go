package offsets

import (
	"context"
	"slices"

	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/store/statelog"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// The table is a [statelog.State], whose snapshot is its file. A record of commits is merged like the table of another
// node, so applying one twice does no harm. A master has its own commits in the table at once. So records only have to
// be read when the role or the epoch changes, after a deletion, and before the table is saved. The node also reads them
// twice a second, so that little is left then.

// state is a table for its reader. Restore and Apply run with followMu held.
type state struct{ *Table }

// Restore keeps the table, which the epochs of the log take back: see [Table.returnTo].
func (t state) Restore(context.Context) (from int64) { return t.source.Applied }

// Apply merges a record of commits.
func (t state) Apply(v *message.View) error {
	changes, err := decodeRecord(v)
	if err != nil {
		return err
	}
	if v.Flag() == flagDecides {
		if _, visible := t.log.Bounds(); endOf(v) > visible { // unlike a commit, it waits for its confirmation
			return nil
		}
		t.log.CompleteDeletions()
		t.isMergeDue.Store(true) // the tables of other nodes may have been ahead
	}
	t.apply(changes)
	return nil
}

// Prepare follows the epochs before the records are read.
func (t state) Prepare(ctx context.Context) error {
	_, err := t.catchUp(ctx)
	return err
}

// Snapshot saves the file. No record is appended again, so an idle group keeps no segment.
func (t state) Snapshot(statelog.Mark) func(context.Context) error { return t.saveChanges }

// Share is called before another node copies the log without the older records of commits, and before a node that is
// about to lead copies the documents.
func (t state) Share() { t.options.ShareNow() }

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
		err = t.readLocked(ctx, t.reader.CatchUp)
	}
	if err == nil {
		t.applyEarlyLocked()
	}
	source := t.source
	if t.fork.Epoch != positions.NoFork.Epoch { // after a restart, the equal histories would no longer show it
		source.Fork = new(t.fork)
	}
	return source, err
}

// readLocked calls a method of the reader that applies records.
func (t *Table) readLocked(ctx context.Context, catchUp func(context.Context) error) error {
	if err := catchUp(ctx); err != nil {
		return err
	}
	t.source.Applied = t.reader.Mark().End
	return nil
}

// rereadLocked makes the next read apply the records from a physical offset on again.
func (t *Table) rereadLocked(from int64) {
	if from < t.source.Applied {
		t.source.Applied = from
		t.reader.Rewind()
	}
}

// applyAllLocked also applies the records that a new master still hides. Their commits may have been acknowledged.
func (t *Table) applyAllLocked(ctx context.Context) error {
	if !t.log.MayWrite() {
		return t.readLocked(ctx, t.reader.CatchUp)
	}
	if err := t.log.Dispatch(ctx); err != nil {
		return err
	}
	if !t.log.HasRecords() { // saves the scan of the hidden records
		return nil
	}
	return t.readLocked(ctx, t.reader.CatchUpWritten)
}

func (t *Table) apply(changes positions.Changes) { t.wake(t.consumers.Apply(changes, nil)) }

// wake wakes the running consumers of groups that were moved.
func (t *Table) wake(groups []string) {
	for _, group := range groups {
		t.options.Moved(group)
	}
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
	first, visible := t.log.Bounds()
	if err := t.log.Dispatch(ctx); err != nil {
		return nil, err
	}
	for length := int64(firstSearch); ; length *= 4 {
		from := max(first, visible-length)
		if err := t.noteNewest(ctx, from, newest); err != nil {
			return nil, err
		}
		if from == first || !slices.ContainsFunc(keys, func(k Position) bool { return newest[k] == nil }) {
			return newest, nil
		}
	}
}

// noteNewest replaces the values of a map by the entries of their keys in the records from a physical offset on.
func (t *Table) noteNewest(ctx context.Context, from int64, newest map[Position]*positions.Entry) error {
	first, err := t.log.States().OffsetAt(ctx, work.OffsetQueue, from)
	if err != nil {
		return err
	}
	for v, err := range t.log.States().Written(ctx, work.OffsetQueue, first) {
		if statelog.IsGap(err) {
			continue
		}
		if err != nil {
			return err
		}
		changes, _ := decodeRecord(v) // the reader reports a malformed one
		for i, e := range changes.Entries {
			if _, isWanted := newest[e.Key]; isWanted {
				newest[e.Key] = &changes.Entries[i]
			}
		}
	}
	return nil
}
