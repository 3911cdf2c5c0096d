package metadata

import (
	"time"

	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/node/catalog"
)

// cause is the reason for a change. It decides which of two concurrent changes of an entry wins.
type cause uint8

const (
	explicit  cause = iota // by an administrator
	automatic              // for a client; it loses against explicit ones, whatever the clocks show
)

// set creates or changes an entry, unless the table would exceed a limit. A nil value deletes it.
func set[V any](all *catalog.Entries[V], name string, value *V, why cause, o *Options) error {
	now := time.Now().UnixMilli()
	e := catalog.Entry[V]{Value: value, Stamp: all.Entry(name).Stamp + 1}
	if why == explicit {
		e.Stamp = max(e.Stamp, now)
	}
	if value != nil { // a deletion always has room: the table forgets the oldest ones
		if err := checkRoom(all.Name(), name, all.Size(), all.Growth(name, e), o); err != nil {
			return err
		}
	}
	all.Put(name, e, now)
	return nil
}

// restore adds lost entries to a table like [tables.Configs.Restore], and reports whether there are any.
func restore[V any](c *tables.Configs[V], lost map[string]V) (changed bool) {
	for name, value := range lost {
		if changed {
			catalog.Entry[V]{Value: &value}.StoreIn(c, name)
			c.Version.Counter++
		} else {
			c.Restore(name, value) // copies the maps, once for all names
		}
		changed = true
	}
	return changed
}

// Draft returns tables without files and without snapshots. A change of them shows the result of the same change of t.
func (t *Tables) Draft() *Tables {
	draft := &Tables{o: t.o, topics: &catalog.Topics{Table: t.topics.Draft()}, groups: t.groups.Draft()}
	draft.o.Changed = func() {}
	return draft
}

// PutTopics replaces some entries by ones that have their stamps already, and reports whether it has. No limit applies.
// at is the time of the change in ms since 1970. choose runs with the lock of the table held.
func (t *Tables) PutTopics(names []string, at int64, choose catalog.Chooser[tables.Topic]) (changed bool) {
	t.topics.Change(func(all *topicEntries) {
		if changed = all.PutChosen(names, at, choose); !changed {
			return
		}
		for name, topic := range t.missingSystemTopics(all.Get) {
			e := catalog.Entry[tables.Topic]{Value: &topic, Stamp: all.Entry(name).Stamp}
			all.Put(name, e, all.Revision().Version.Timestamp)
		}
	})
	return changed
}

// PutGroups is like PutTopics.
func (t *Tables) PutGroups(names []string, at int64, choose catalog.Chooser[tables.Group]) (changed bool) {
	t.groups.Change(func(all *groupEntries) {
		changed = all.PutChosen(names, at, choose)
		t.dropForbidden(all, names...)
	})
	return changed
}

// EditTopics calls edit with the whole table, for changes that have their stamps already. No limit applies. edit must
// replace the maps instead of changing them, and reports whether it has. It must not take a snapshot.
func (t *Tables) EditTopics(edit func(*tables.Configs[tables.Topic]) bool) {
	t.topics.Edit(func(c *tables.Configs[tables.Topic]) bool {
		if !edit(c) {
			return false
		}
		t.addSystemTopics(c)
		return true
	})
}

// EditGroups is like EditTopics.
func (t *Tables) EditGroups(edit func(*tables.Configs[tables.Group]) bool) {
	t.groups.Edit(edit)
	t.dropAllForbidden()
}

// Revisions returns those of the topics and of the groups.
func (t *Tables) Revisions() (topics, groups catalog.Revision) {
	return t.topics.Revision(), t.groups.Revision()
}
