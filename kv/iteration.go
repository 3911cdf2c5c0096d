package kv

import (
	"context"
	"fmt"
	"iter"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/keyvalue"
)

// ListOptions select the entries of [Table.List]. The zero value selects all.
type ListOptions struct {
	// Prefix is what the keys begin with.
	Prefix string
	// After is the last key of the previous page. The list begins with the next one.
	After string
	// Limit is the size of a page. A shorter page is the last one. 0: no limit.
	Limit int
}

// List iterates over entries in the order of the bytes of their keys. It shows the table as it was when the loop began,
// with all or none of the changes of each batch, and holds up no writer. If retention deletes a replaced value before
// the loop has reached it, the loop gets the present one.
//
// A lost key comes with warmlog.ErrCorrupt, and the loop goes on. That error also follows the last entry, without a
// key, if a corrupt record may have had a key that the table now lacks. Any other error ends the loop.
func (t *Table) List(ctx context.Context, o ListOptions) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		if o.Limit < 0 {
			yield(Entry{}, fmt.Errorf("%w: ListOptions.Limit is %d, must not be negative", warmlog.ErrInvalid, o.Limit))
			return
		}
		if err := awaitCurrent(ctx, t.store, t.tables); err != nil {
			yield(Entry{}, err)
			return
		}
		count := 0
		for e, err := range t.tables.List(ctx, t.topic, o.Prefix, o.After) {
			if count++; !yield(e, err) || count == o.Limit {
				return
			}
		}
	}
}

// Event is a struct { Kind EventKind; Entry }.
type Event = keyvalue.Event

// EventKind tells what an [Event] reports.
type EventKind = keyvalue.EventKind

const (
	// KeySet reports the value of a key.
	KeySet = keyvalue.KeySet
	// KeyDeleted reports a delete, also of a key that had no value. The version is that of the delete.
	KeyDeleted = keyvalue.KeyDeleted
	// CaughtUp comes once, when the watcher has all that the node had at the beginning. It has only a version.
	CaughtUp = keyvalue.CaughtUp
)

// PresentState makes a watch begin with the present values. It is the zero Version.
const PresentState = Absent

// Watch iterates over the changes of the keys with a prefix, in their order and without a gap, and waits for new ones
// until ctx ends. It begins after a version, or with one event for each present value. Versions grow from event to
// event. So a watcher can save the last one, and go on after it at any node.
//
// Old changes leave the log with their segments, and the master may delete a segment as soon as it has copied the
// present values out of it. A watch ends with [ErrTooOld] if a change of its table after its version has left the log,
// whatever the prefix of that key was, or if the table is dropped. The age of the version alone does not matter, unless
// it precedes a restore, or the first run of a release that records in the log when tables have last changed.
//
// After a restore or a forced promotion has lost changes, begin with the present state: the master recognizes a lost
// version only until its log has passed that.
//
// A corrupt record comes as warmlog.ErrCorrupt, and the loop goes on. Any other error ends it.
func (t *Table) Watch(ctx context.Context, prefix string, after Version) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		if after < 0 {
			yield(Event{}, fmt.Errorf("%w: a watch cannot begin after version %d", warmlog.ErrInvalid, after))
			return
		}
		if err := awaitCurrent(ctx, t.store, t.tables); err != nil {
			yield(Event{}, err)
			return
		}
		t.tables.Watch(ctx, t.topic, prefix, after)(yield)
	}
}
