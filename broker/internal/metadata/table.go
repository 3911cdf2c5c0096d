package metadata

import (
	"maps"

	"github.com/warmlog/warmlog/progress"
)

// Entry is a topic or group with its stamp. Value is nil if it does not exist, and must not be changed.
type Entry[V any] struct {
	Value *V
	Stamp int64
}

// EntryOf returns an entry of a table, also of RocketMQ's.
func EntryOf[V any](c progress.Configs[V], name string) Entry[V] {
	e := Entry[V]{Stamp: StampOf(c, name)}
	if value, exists := c.Table[name]; exists {
		e.Value = &value
	}
	return e
}

// IsDeletion reports whether the entry has existed, and was deleted.
func (e Entry[V]) IsDeletion() bool { return e.Value == nil && e.Stamp > 0 }

// StoreIn writes the entry into the maps of a table, in place.
func (e Entry[V]) StoreIn(c *progress.Configs[V], name string) {
	c.Stamps[name] = e.Stamp
	if e.Value != nil {
		c.Table[name] = *e.Value
		return
	}
	delete(c.Table, name)
	if e.Stamp == 0 {
		delete(c.Stamps, name)
	}
}

// table is the table of topics or groups. A change of one entry takes constant time: it goes to recent, and the next
// snapshot copies base without a lock (BenchmarkScale in package broker). Tables.mu guards all fields but kind.
type table[V any] struct {
	kind    *kind[V]
	base    progress.Configs[V]  // its maps are never changed
	recent  map[string]*Entry[V] // the changes that base lacks
	version progress.DataVersion // with these changes
	history []string             // the names of the last changes, one for each step of the version's counter

	bytes  int // approximate size as JSON: measured by each save, and estimated in between
	queues int // of all entries

	original func(name string) Entry[V] // of a draft, which has no base; otherwise nil

	// watcher gets an element when an entry that kind.isWatched may have changed. nil: there is none, as in a draft.
	watcher chan struct{}
	notices int64 // counts the calls of notifyWatcher
}

func (tb *table[V]) isWatched(e Entry[V]) bool {
	return tb.watcher != nil && e.Value != nil && tb.kind.isWatched(e.Value)
}

func (tb *table[V]) notifyWatcher() {
	tb.notices++
	select {
	case tb.watcher <- struct{}{}:
	default:
	}
}

// kind has what differs between topics and groups.
type kind[V any] struct {
	name        string
	encodeValue func(value *V, name string) []byte
	countQueues func(*V) int
	isWatched   func(*V) bool // needed with table.watcher
	encode      func(progress.Configs[V]) []byte
	decode      func([]byte) (progress.Configs[V], error)
}

// maxHistory limits table.history. After more changes, a reader of the history takes the whole table.
const maxHistory = 8192

func (tb *table[V]) get(name string) (value V, exists bool) {
	e := tb.recent[name]
	if e == nil && tb.original == nil {
		value, exists = tb.base.Table[name] // without an allocation
		return value, exists
	}
	if found := tb.entry(name).Value; found != nil {
		return *found, true
	}
	return value, false
}

func (tb *table[V]) entry(name string) Entry[V] {
	if e := tb.recent[name]; e != nil {
		return *e
	}
	if tb.original != nil {
		return tb.original(name)
	}
	return EntryOf(tb.base, name)
}

// put replaces an entry. at is the time of the change in ms since 1970.
func (tb *table[V]) put(name string, e Entry[V], at int64) {
	old := tb.entry(name)
	tb.bytes += tb.bytesOf(name, e) - tb.bytesOf(name, old)
	tb.queues += tb.queuesOf(e) - tb.queuesOf(old)
	if tb.isWatched(old) || tb.isWatched(e) {
		tb.notifyWatcher()
	}
	if tb.recent == nil {
		tb.recent = map[string]*Entry[V]{}
	}
	tb.recent[name] = &e
	tb.version.Counter++
	tb.version.Timestamp = at
	if len(tb.history) == maxHistory {
		tb.history = tb.history[maxHistory/2:]
	}
	tb.history = append(tb.history, name)
}

// changesSince returns the entries and deletions after a version of this table. ok is false if they are not known.
func (tb *table[V]) changesSince(from progress.DataVersion) (changes progress.Configs[V], ok bool) {
	steps := tb.version.Counter - from.Counter
	if steps < 0 || steps > int64(len(tb.history)) || steps == 0 && from.Timestamp != tb.version.Timestamp {
		return changes, false
	}
	changes = progress.Configs[V]{Version: tb.version, Table: map[string]V{}, Stamps: map[string]int64{}}
	for _, name := range tb.history[len(tb.history)-int(steps):] {
		e := tb.entry(name)
		changes.Stamps[name] = e.Stamp
		if e.Value != nil {
			changes.Table[name] = *e.Value
		}
	}
	return changes, true
}

// snapshot returns the whole table. The caller does not hold t.mu.
func (tb *table[V]) snapshot(t *Tables) progress.Configs[V] {
	t.mu.Lock()
	whole, isCurrent := tb.base, len(tb.recent) == 0
	t.mu.Unlock()
	if isCurrent {
		return whole
	}
	return tb.edit(t, func(*progress.Configs[V]) bool { return false })
}

// edit calls change with the whole table, and returns the result. change must replace the maps instead of changing
// them, and reports whether it has. It delays no request. The caller does not hold t.mu.
func (tb *table[V]) edit(t *Tables, change func(*progress.Configs[V]) bool) progress.Configs[V] {
	t.editing.Lock()
	defer t.editing.Unlock()
	t.mu.Lock()
	before, included, version := tb.base, maps.Clone(tb.recent), tb.version
	t.mu.Unlock()

	before = withEntries(before, included, version)
	after := before
	changed := change(&after)
	queues := 0
	if changed {
		for _, value := range after.Table {
			queues += tb.kind.countQueues(&value)
		}
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	later := map[string]*Entry[V]{}
	for name, e := range tb.recent {
		stamp := StampOf(after, name)
		if e != included[name] && (stamp <= e.Stamp || stamp == StampOf(before, name)) {
			later[name] = e
			queues += tb.queuesOf(*e) - tb.queuesOf(EntryOf(after, name))
		}
	}
	tb.base, tb.recent = after, later
	if changed {
		tb.queues, tb.history = queues, nil
		tb.version = combineVersions(version, tb.version, after.Version)
		tb.notifyWatcher()
	}
	if len(later) == 0 {
		tb.base.Version = tb.version
	}
	return after
}

// combineVersions returns the version of a table that requests and an edit have changed at the same time.
func combineVersions(before, byRequests, byEdit progress.DataVersion) progress.DataVersion {
	if byRequests != before {
		byEdit.Counter = max(byEdit.Counter, byRequests.Counter) + 1
		byEdit.Timestamp = max(byEdit.Timestamp, byRequests.Timestamp)
	}
	return byEdit
}

// withEntries returns a copy of a table with some entries replaced.
func withEntries[V any](
	c progress.Configs[V], entries map[string]*Entry[V], version progress.DataVersion,
) progress.Configs[V] {
	isCopy := false
	for name, e := range entries {
		if !isCopy {
			c.Set(name, e.Value) // copies the maps, and forgets old deletions
			isCopy = true
		}
		e.StoreIn(&c, name)
	}
	c.Version = version
	return c
}

// draft returns a table that has the entries of this one until they are changed in it. The caller holds t.mu.
func (tb *table[V]) draft(t *Tables) table[V] {
	original := func(name string) Entry[V] {
		t.mu.Lock()
		defer t.mu.Unlock()
		return tb.entry(name)
	}
	return table[V]{kind: tb.kind, version: tb.version, bytes: tb.bytes, queues: tb.queues, original: original}
}
