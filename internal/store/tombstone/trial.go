package tombstone

import (
	"maps"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
)

// Trial is a change that is in effect, but must not reach the file yet. A store needs it to take a deletion back: it
// builds the queues again, and the file may change only when these are on disk.
//
// A trial holds no lock. The caller blocks appends, and ends it with one of its methods.
type Trial struct {
	table   *Table
	former  *Set
	unsaved marks
}

// Try gives queues other tombstones, or none with position 0. The caller then applies their later deletion records
// again.
func (t *Table) Try(list []consumequeue.Deletion) Trial {
	t.fileMu.Lock() // a change under way must not overwrite the trial
	defer t.fileMu.Unlock()
	t.mu.Lock()
	defer t.mu.Unlock()
	x := Trial{t, t.applied.Load(), maps.Clone(t.unsaved)}
	changes := marks{}
	for _, one := range list {
		changes[queueOf(one)] = absent
		if one.Position > 0 {
			changes[queueOf(one)] = mark{one.Position, one.Position}
		}
		delete(t.unsaved, queueOf(one))
	}
	t.inTrial = true
	t.publishLocked(x.former.with(changes))
	return x
}

// Save writes the tombstones that are in effect, unless the store is read-only. The log is on disk. After an error the
// caller must call Undo.
func (x Trial) Save() error {
	t := x.table
	t.fileMu.Lock()
	defer t.fileMu.Unlock()
	if !t.options.ReadOnly {
		if err := t.replace(t.applied.Load()); err != nil {
			return err
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.inTrial = false
	return nil
}

// Undo puts the former tombstones into effect again.
func (x Trial) Undo() {
	t := x.table
	t.mu.Lock()
	defer t.mu.Unlock()
	t.inTrial, t.unsaved = false, x.unsaved
	t.publishLocked(x.former)
}
