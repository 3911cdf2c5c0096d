package catalog

import "github.com/warmlog/warmlog/internal/files/tables"

// Entries are the content of a [Table], for a caller that holds its lock.
type Entries[V any] struct {
	kind    *Kind[V]
	base    tables.Configs[V]    // its maps are never changed
	recent  map[string]*Entry[V] // the changes that base lacks
	version tables.DataVersion   // with these changes
	history []string             // the names of the last changes, one for each step of the version's counter
	size    Size
	rules   map[string]rule // of the entries that have one; saves each append and pull the decoding

	original func(name string) Entry[V] // of a draft, which has no base; otherwise nil

	// watcher gets an element when an entry with limits may have changed. nil: there is none, as in a draft.
	watcher chan struct{}
	notices int64 // counts the calls of notifyWatcher
	// newLimits has the limits that have changed since a [Keeper] has taken them. nil: any may have.
	newLimits map[string]Limits
}

// entriesOf returns the entries of a whole table, without their size in bytes.
func (k *Kind[V]) entriesOf(c tables.Configs[V]) Entries[V] {
	all := Entries[V]{kind: k, base: c, version: c.Version}
	for name, value := range c.Table {
		all.size.Queues += k.CountQueues(&value)
		all.putRule(name, &value)
	}
	return all
}

// putRule replaces the rule of an entry, which is nil if it is deleted. It reports whether either rule is watched.
func (tb *Entries[V]) putRule(name string, value *V) (isWatched bool) {
	old := tb.rules[name]
	var next rule
	if value != nil && tb.kind.ruleOf != nil {
		next = tb.kind.ruleOf(name, value)
	}
	if tb.newLimits != nil && next.Limits != old.Limits {
		tb.newLimits[name] = next.Limits
	}
	switch {
	case next == rule{}:
		delete(tb.rules, name)
	case tb.rules == nil:
		tb.rules = map[string]rule{name: next}
	default:
		tb.rules[name] = next
	}
	return old.isWatched || next.isWatched
}

func (tb *Entries[V]) notifyWatcher() {
	tb.notices++
	select {
	case tb.watcher <- struct{}{}:
	default:
	}
}

// maxHistory limits Entries.history. After more changes, a reader of the history takes the whole table.
const maxHistory = 8192

// Get returns the value of an entry.
func (tb *Entries[V]) Get(name string) (value V, exists bool) {
	e := tb.recent[name]
	if e == nil && tb.original == nil {
		value, exists = tb.base.Table[name] // without an allocation
		return value, exists
	}
	if found := tb.Entry(name).Value; found != nil {
		return *found, true
	}
	return value, false
}

// Entry returns an entry or its deletion.
func (tb *Entries[V]) Entry(name string) Entry[V] {
	if e := tb.recent[name]; e != nil {
		return *e
	}
	if tb.original != nil {
		return tb.original(name)
	}
	return EntryOf(tb.base, name)
}

// Put replaces an entry. at is the time of the change in ms since 1970.
func (tb *Entries[V]) Put(name string, e Entry[V], at int64) {
	growth := tb.Growth(name, e)
	tb.size.Bytes += growth.Bytes
	tb.size.Queues += growth.Queues
	if tb.putRule(name, e.Value) {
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

// A Chooser gets the present entry of a name. If it returns true, its result replaces that entry.
type Chooser[V any] func(name string, now Entry[V]) (Entry[V], bool)

// PutChosen replaces some entries, and reports whether it has.
func (tb *Entries[V]) PutChosen(names []string, at int64, choose Chooser[V]) (changed bool) {
	for _, name := range names {
		if e, chosen := choose(name, tb.Entry(name)); chosen {
			tb.Put(name, e, max(tb.version.Timestamp, at))
			changed = true
		}
	}
	return changed
}

// Revision describes a table as a whole.
type Revision struct {
	Version   tables.DataVersion
	HasStamps bool // not set for a table as RocketMQ has written it
	IsEmpty   bool // it has no entry, and has not changed since the last snapshot
}

// Revision returns that of the table.
func (tb *Entries[V]) Revision() Revision {
	hasChanged := len(tb.recent) > 0
	return Revision{tb.version, tb.base.Stamps != nil || hasChanged, len(tb.base.Table) == 0 && !hasChanged}
}

// Size is the size of a table, or its change.
type Size struct {
	Bytes  int // approximate, as JSON: measured by each save, and estimated in between
	Queues int // of all entries
}

// Size returns that of the table.
func (tb *Entries[V]) Size() Size { return tb.size }

// Name returns the name of the table.
func (tb *Entries[V]) Name() string { return tb.kind.Name }

// Growth returns by how much an entry would enlarge the table.
func (tb *Entries[V]) Growth(name string, e Entry[V]) Size {
	old := tb.Entry(name)
	return Size{tb.bytesOf(name, e) - tb.bytesOf(name, old), tb.queuesOf(e) - tb.queuesOf(old)}
}

// stampBytes and memberBytes are the sizes of an entry's stamp and of its member of the table, besides the name and the
// value, with some reserve.
const (
	stampBytes  = 20
	memberBytes = 8
)

// bytesOf returns the approximate size of an entry or deletion in the text of the table.
func (tb *Entries[V]) bytesOf(name string, e Entry[V]) int {
	switch {
	case e.Value != nil:
		return len(tb.kind.EncodeValue(e.Value, name)) + 2*len(name) + memberBytes + stampBytes
	case e.Stamp > 0:
		return len(name) + stampBytes
	}
	return 0
}

func (tb *Entries[V]) queuesOf(e Entry[V]) int {
	if e.Value == nil {
		return 0
	}
	return tb.kind.CountQueues(e.Value)
}
