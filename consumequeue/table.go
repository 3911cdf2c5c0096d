package consumequeue

import (
	"cmp"
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/warmlog/warmlog/internal/generation"
)

// Table finds queues by topic and id. Queues are added, and never removed. A lookup takes no lock, allocates nothing,
// and hashes the topic once: each pull does one.
type Table struct {
	slots atomic.Pointer[[]slot] // its length is a power of two; at most half of it is used
	mu    sync.Mutex             // held to add a queue
	count int                    // guarded by mu
}

// slot holds a queue. The hash is stored before the queue.
type slot struct {
	hash  uint64
	queue atomic.Pointer[Queue]
}

const minSlots = 64

var seed = maphash.MakeSeed()

func hash(topic string, id int32) uint64 {
	// The odd constant distributes the ids of a topic over the table.
	return maphash.String(seed, topic) + uint64(uint32(id))*0x9E3779B97F4A7C15
}

// Get returns a queue, or nil if there is none.
func (t *Table) Get(topic string, id int32) *Queue {
	slots := t.slots.Load()
	if slots == nil {
		return nil
	}
	h := hash(topic, id)
	mask := uint64(len(*slots) - 1)
	for i := h; ; i++ {
		s := &(*slots)[i&mask]
		q := s.queue.Load()
		if q == nil || s.hash == h && q.id == id && q.topic == topic {
			return q
		}
	}
}

// Ensure returns a queue. It adds the result of create if there is none.
func (t *Table) Ensure(topic string, id int32, create func() *Queue) *Queue {
	if q := t.Get(topic, id); q != nil {
		return q
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if q := t.Get(topic, id); q != nil {
		return q
	}
	slots := t.slots.Load()
	if slots == nil || 2*(t.count+1) > len(*slots) {
		grown := make([]slot, max(minSlots, 4*t.count)) // twice as many as before
		for q := range t.Each {
			place(grown, q)
		}
		t.slots.Store(&grown)
		slots = &grown
	}
	q := create()
	place(*slots, q)
	t.count++
	return q
}

func place(slots []slot, q *Queue) {
	h := hash(q.topic, q.id)
	mask := uint64(len(slots) - 1)
	i := h
	for slots[i&mask].queue.Load() != nil {
		i++
	}
	slots[i&mask].hash = h
	slots[i&mask].queue.Store(q)
}

// Each calls yield for each queue, in any order, until it returns false.
func (t *Table) Each(yield func(*Queue) bool) {
	slots := t.slots.Load()
	if slots == nil {
		return
	}
	for i := range *slots {
		if q := (*slots)[i].queue.Load(); q != nil && !yield(q) {
			return
		}
	}
}

// All returns the queues, sorted by topic and id.
func (t *Table) All() []*Queue {
	return slices.SortedFunc(t.Each, func(a, b *Queue) int {
		return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.id, b.id))
	})
}

// history implements generation.Queue.
type history = generation.History
