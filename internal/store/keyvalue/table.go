package keyvalue

import (
	"maps"
	"sync"
	"sync/atomic"
)

// table is the state of one table at a node.
type table struct {
	topic   string
	all     *Tables
	isStale atomic.Bool // the index has to be built again

	// reading is held while records are read into the index. It guards isRemoved.
	reading   sync.Mutex
	isRemoved bool // from Tables.byTopic

	// mu guards the following fields. The index changes only with reading held, too.
	mu    sync.RWMutex
	index *index
	// pending has the last change of each key that a master has written, and that the index lacks.
	pending map[string]slot
	// usage counts the pending change of a key instead of its confirmed one.
	usage usage
}

// confirmed returns the last change of a key that readers see, and the result of [index.isSettled].
func (t *table) confirmed(key string) (_ slot, isSettled bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.index.find(key), t.index.isSettled()
}

func (t *table) isSettled() bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.index.isSettled()
}

// written returns the last change of a key in the log of a master. That may be the drop of the table.
func (t *table) written(key string) slot {
	t.mu.RLock()
	s, isPending := t.pending[key]
	if !isPending {
		s = t.index.find(key)
	}
	t.mu.RUnlock()
	if s.physical < t.droppedAt() {
		return slot{}
	}
	return s
}

// droppedAt returns the physical offset of the last drop of the table, confirmed or not, or 0.
func (t *table) droppedAt() int64 { return t.all.droppedAt(t.topic) }

// notePending records a change that the master has written.
func (t *table) notePending(u *update) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if u.key == "" || u.physical < t.index.end { // a reader may have been faster
		return
	}
	former, isPending := t.pending[u.key]
	if !isPending {
		former, _ = t.index.keys.Get(u.key)
	}
	t.pending[u.key] = t.index.settle(u)
	t.setUsageLocked(t.usage.plus(t.usageOf(u.key, u.slot)).minus(t.usageOf(u.key, former)))
}

// advance applies confirmed records, and moves the index to the queue offset after them.
func (t *table) advance(updates []update, next int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	used := t.usage
	for i := range updates {
		u := &updates[i]
		former := t.index.apply(t.index.keys, u)
		if pending, isPending := t.pending[u.key]; isPending {
			if pending.physical > u.physical {
				continue
			}
			delete(t.pending, u.key)
			former = pending
		}
		used = used.plus(t.usageOf(u.key, u.slot)).minus(t.usageOf(u.key, former))
	}
	t.index.noteChanges(updates, t.all.log)
	t.index.next = next
	t.setUsageLocked(used)
}

// replace installs an index, and forgets the pending changes below a physical offset.
func (t *table) replace(x *index, below int64) {
	var used usage
	x.keys.Scan(func(key string, s slot) bool {
		used = used.plus(t.usageOf(key, s))
		return true
	})
	t.mu.Lock()
	defer t.mu.Unlock()
	t.index = x
	maps.DeleteFunc(t.pending, func(_ string, s slot) bool { return s.physical < below })
	t.setUsageLocked(used.plus(t.usageOfPendingLocked()))
}

// forgetPending drops the pending changes of an earlier term. The log may no longer have them.
func (t *table) forgetPending() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.setUsageLocked(t.usage.minus(t.usageOfPendingLocked()))
	t.pending = map[string]slot{}
}

// usageOfPendingLocked returns what the pending changes add to the usage of the index.
func (t *table) usageOfPendingLocked() (added usage) {
	for key, s := range t.pending {
		former, _ := t.index.keys.Get(key)
		added = added.plus(t.usageOf(key, s)).minus(t.usageOf(key, former))
	}
	return added
}

func (t *table) setUsageLocked(u usage) {
	t.all.total.add(u.minus(t.usage))
	t.usage = u
}
