// Package topicwatch tells the reader of a whole topic which of its queues have changed. A long poll waits for one
// queue that it can name. A [Watcher] also learns of new queues, and takes no time for idle ones.
//
// Invariant: a queue is marked after its change is visible, and its mark is removed before the reader looks at it. So
// the reader misses no change.
//
// Topics.mu, Watcher.mu and Waits.mu are held without another lock.
package topicwatch

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
)

// Topics has the watchers of a store. The zero value is ready for use. All methods may be called concurrently.
type Topics struct {
	mu       sync.Mutex                            // held while watchers is replaced
	watchers atomic.Pointer[map[string][]*Watcher] // by topic, never changed in place; nil: none
}

// Add marks the queues of a topic in a watcher, until remove is called.
func (t *Topics) Add(topic string, w *Watcher) (remove func()) {
	t.replace(topic, func(list []*Watcher) []*Watcher { return append(list, w) })
	return func() {
		t.replace(topic, func(list []*Watcher) []*Watcher {
			return slices.DeleteFunc(list, func(other *Watcher) bool { return other == w })
		})
	}
}

// replace calls change with a copy of the watchers of a topic, and stores its result.
func (t *Topics) replace(topic string, change func([]*Watcher) []*Watcher) {
	t.mu.Lock()
	defer t.mu.Unlock()
	next := map[string][]*Watcher{}
	maps.Copy(next, t.load())
	next[topic] = change(slices.Clone(next[topic]))
	if len(next[topic]) == 0 {
		delete(next, topic)
	}
	if len(next) == 0 {
		t.watchers.Store(nil)
		return
	}
	t.watchers.Store(&next)
}

func (t *Topics) load() map[string][]*Watcher {
	if all := t.watchers.Load(); all != nil {
		return *all
	}
	return nil
}

// Mark reports a change of a queue. Without watchers it costs one atomic load.
func (t *Topics) Mark(topic string, queue int32) {
	if all := t.watchers.Load(); all != nil {
		for _, w := range (*all)[topic] {
			w.Mark(queue)
		}
	}
}

// MarkAll reports that any queue may have changed.
func (t *Topics) MarkAll() {
	for _, list := range t.load() {
		for _, w := range list {
			w.MarkAll()
		}
	}
}
