package offsets

import (
	"sync"
	"sync/atomic"

	"github.com/warmlog/warmlog/internal/files/positions"
)

// A commit with results moves its group when it is written, but readers see the results only when they are confirmed. A
// consumer that got its next batch in between would compute the next results from the state before its last ones.
// Usually it waits in Put for that time. This file has the results for which no caller waits: the wait has failed, a
// new master has inherited them, or the consumer has begun again.

// hiddenResults has the physical offsets up to which the log must be visible before groups read again.
type hiddenResults struct {
	last atomic.Int64 // none is higher; stored with mu held

	mu      sync.Mutex
	byGroup map[string]int64 // guarded by mu
}

func (h *hiddenResults) addLocked(group string, end int64) {
	h.byGroup[group] = max(h.byGroup[group], end)
	h.last.Store(max(h.last.Load(), end))
}

// HiddenResults returns the physical offset after results of a group that readers do not see yet, or 0.
func (t *Table) HiddenResults(group string) (end int64) {
	t.Current()
	h := &t.hidden
	_, visible := t.log.Bounds()
	if h.last.Load() <= visible {
		return 0
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if end = h.byGroup[group]; end <= visible {
		return 0
	}
	return end
}

// ExpectResults makes a group wait for results that end at a physical offset.
func (t *Table) ExpectResults(group string, end int64) {
	h := &t.hidden
	_, visible := t.log.Bounds()
	if end <= visible {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.last.Load() <= visible { // that forgets the groups which no longer wait
		h.byGroup = map[string]int64{}
	}
	h.addLocked(group, end)
}

// ExpectLastResults is ExpectResults for the last results of a group in a queue.
func (t *Table) ExpectLastResults(p Position) { t.ExpectResults(p.Group, t.Current().Results(p)) }

// findHiddenResults takes the hidden results from the entries, after a change of the role or the epoch. The log may
// have lost the earlier ones, and have those of another master.
func (t *Table) findHiddenResults() {
	h := &t.hidden
	h.mu.Lock()
	defer h.mu.Unlock()
	_, visible := t.log.Bounds()
	end := t.log.End()
	h.byGroup = map[string]int64{}
	isHidden := func(e positions.Entry) bool { return visible < e.Results && e.Results <= end }
	for _, e := range t.consumers.Find(isHidden) {
		h.addLocked(e.Group, e.Results)
	}
}
