package catalog

import (
	"maps"
	"sync"

	"github.com/warmlog/warmlog/internal/files/tables"
)

// Table is the table of topics, or that of a broker's groups. A change of one entry takes constant time: it goes to
// recent, and the next snapshot copies base without a lock (BenchmarkScale in package broker). All methods may be
// called concurrently.
type Table[V any] struct {
	editing sync.Mutex   // held while the whole table is copied or merged; locked before mu
	mu      sync.RWMutex // never held during I/O
	entries Entries[V]   // guarded by mu
}

// Kind has what differs between topics and groups.
type Kind[V any] struct {
	Name        string
	EncodeValue func(value *V, name string) []byte
	CountQueues func(*V) int
	Encode      func(tables.Configs[V]) []byte
	Decode      func([]byte) (tables.Configs[V], error)

	ruleOf func(name string, value *V) rule // nil: no entry has one
}

// NewTable returns an empty table.
func NewTable[V any](k *Kind[V]) *Table[V] { return &Table[V]{entries: Entries[V]{kind: k}} }

// Kind returns the argument of NewTable.
func (t *Table[V]) Kind() *Kind[V] { return t.entries.kind }

// Change calls a function with the lock of the table held.
func (t *Table[V]) Change(change func(*Entries[V])) {
	t.mu.Lock()
	defer t.mu.Unlock()
	change(&t.entries)
}

// Get is [Entries.Get].
func (t *Table[V]) Get(name string) (value V, exists bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.entries.Get(name)
}

// Entry is [Entries.Entry].
func (t *Table[V]) Entry(name string) Entry[V] {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.entries.Entry(name)
}

// Revision is [Entries.Revision].
func (t *Table[V]) Revision() Revision {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.entries.Revision()
}

// Size is [Entries.Size].
func (t *Table[V]) Size() Size {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.entries.Size()
}

// Measure calls a function that encodes a snapshot. It replaces the estimated size of the table by that of the text,
// plus the estimate for changes in the meantime.
func (t *Table[V]) Measure(encode func() []byte) []byte {
	before := t.Size().Bytes
	text := encode()
	t.Change(func(all *Entries[V]) { all.size.Bytes += len(text) - before })
	return text
}

// ChangesSince returns the entries and deletions after a version of this table, with the present version. ok is false
// if they are not known: after a merge, or after thousands of changes.
func (t *Table[V]) ChangesSince(from tables.DataVersion) (changes tables.Configs[V], ok bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	tb := &t.entries
	steps := tb.version.Counter - from.Counter
	if steps < 0 || steps > int64(len(tb.history)) || steps == 0 && from.Timestamp != tb.version.Timestamp {
		return changes, false
	}
	changes = tables.Configs[V]{Version: tb.version, Table: map[string]V{}, Stamps: map[string]int64{}}
	for _, name := range tb.history[len(tb.history)-int(steps):] {
		e := tb.Entry(name)
		changes.Stamps[name] = e.Stamp
		if e.Value != nil {
			changes.Table[name] = *e.Value
		}
	}
	return changes, true
}

// Snapshot returns the whole table, whose maps must not be changed. The first one after a change copies the table.
func (t *Table[V]) Snapshot() tables.Configs[V] {
	t.mu.RLock()
	whole, isCurrent := t.entries.base, len(t.entries.recent) == 0
	t.mu.RUnlock()
	if isCurrent {
		return whole
	}
	return t.Edit(func(*tables.Configs[V]) bool { return false })
}

// Edit calls change with the whole table, and returns the result. change must replace the maps instead of changing
// them, and reports whether it has. It must not take a snapshot. It delays no request.
func (t *Table[V]) Edit(change func(*tables.Configs[V]) bool) tables.Configs[V] {
	t.editing.Lock()
	defer t.editing.Unlock()
	tb := &t.entries
	t.mu.RLock()
	before, included, version := tb.base, maps.Clone(tb.recent), tb.version
	t.mu.RUnlock()

	before = WithEntries(before, included, version)
	after := before
	changed := change(&after)
	var edited Entries[V]
	if changed {
		edited = tb.kind.entriesOf(after)
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	later := map[string]*Entry[V]{}
	for name, e := range tb.recent {
		stamp := StampOf(after, name)
		if e != included[name] && (stamp <= e.Stamp || stamp == StampOf(before, name)) {
			later[name] = e
			edited.size.Queues += tb.queuesOf(*e) - tb.queuesOf(EntryOf(after, name))
			if changed {
				edited.putRule(name, e.Value)
			}
		}
	}
	tb.base, tb.recent = after, later
	if changed {
		tb.size.Queues, tb.rules, tb.newLimits, tb.history = edited.size.Queues, edited.rules, nil, nil
		tb.version = combineVersions(version, tb.version, after.Version)
		tb.notifyWatcher()
	}
	if len(later) == 0 {
		tb.base.Version = tb.version
	}
	return after
}

// replace gives the table the result of [Kind.entriesOf], in constant time.
func (t *Table[V]) replace(all Entries[V]) {
	t.editing.Lock()
	defer t.editing.Unlock()
	t.Change(func(tb *Entries[V]) {
		tb.base, tb.recent, tb.version, tb.history = all.base, nil, all.version, nil
		tb.size, tb.rules, tb.newLimits = all.size, all.rules, nil
		tb.notifyWatcher()
	})
}

// combineVersions returns the version of a table that requests and an edit have changed at the same time.
func combineVersions(before, byRequests, byEdit tables.DataVersion) tables.DataVersion {
	if byRequests != before {
		byEdit.Counter = max(byEdit.Counter, byRequests.Counter) + 1
		byEdit.Timestamp = max(byEdit.Timestamp, byRequests.Timestamp)
	}
	return byEdit
}

// Draft returns a table without snapshots that has the entries of this one until they are changed in it.
func (t *Table[V]) Draft() *Table[V] {
	t.mu.RLock()
	defer t.mu.RUnlock()
	tb := &t.entries
	return &Table[V]{entries: Entries[V]{kind: tb.kind, version: tb.version, size: tb.size, original: t.Entry}}
}
