package tombstone

import "github.com/warmlog/warmlog/consumequeue"

// Trial is a change that is in effect, but not on disk. A slave needs it to replace tombstones: it rebuilds their
// queues under the new ones, and the file may change only when these queues are on disk.
//
// A trial holds no lock, so that Expire can run meanwhile. The caller blocks all other changes.
type Trial struct {
	table  *Table
	former *Set
}

// Try puts tombstones into effect. Position 0 removes the tombstone of its queue.
func (t *Table) Try(list []consumequeue.Deletion) Trial {
	changes := positionsOf(list)
	for name, pos := range changes {
		if pos == 0 {
			changes[name] = absent
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	former := t.get()
	t.current.Store(former.with(changes))
	return Trial{t, former}
}

// Save writes the tombstones that are in effect. After an error the caller must call Undo.
func (x Trial) Save() error {
	x.table.mu.Lock()
	defer x.table.mu.Unlock()
	return x.table.saveAll(x.table.get())
}

// Undo puts the former tombstones into effect again.
func (x Trial) Undo() {
	x.table.mu.Lock()
	defer x.table.mu.Unlock()
	x.table.current.Store(x.former)
}
