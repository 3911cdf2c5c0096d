// Package queueids finds the queues of one topic in a table, at a cost that other topics do not add to.
//
// consumequeue.Table embeds [Index], which adds no exported name to it.
package queueids

import (
	"slices"
	"sync"
)

// Index has the sorted ids other than 0 of each topic. So topics with one queue take no memory here.
type Index struct {
	mu     sync.Mutex
	higher *map[string][]int32 // guarded by mu; may be nil; a pointer keeps the table comparable
}

func (x *Index) ownIndex() *Index { return x }

// Table is a *consumequeue.Table.
type Table interface{ ownIndex() *Index }

// Add notes a new queue.
func Add(t Table, topic string, id int32) {
	if id == 0 {
		return
	}
	x := t.ownIndex()
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.higher == nil {
		x.higher = &map[string][]int32{}
	}
	ids := x.of(topic)
	i, _ := slices.BinarySearch(ids, id)
	(*x.higher)[topic] = slices.Insert(ids, i, id)
}

// Remove forgets a queue.
func Remove(t Table, topic string, id int32) {
	x := t.ownIndex()
	x.mu.Lock()
	defer x.mu.Unlock()
	ids := x.of(topic)
	switch i, found := slices.BinarySearch(ids, id); {
	case found && len(ids) == 1:
		delete(*x.higher, topic)
	case found:
		(*x.higher)[topic] = slices.Delete(ids, i, i+1)
	}
}

// Possible returns 0 and the other ids of a topic's queues, in ascending order. The table may lack queue 0.
func Possible(t Table, topic string) []int32 {
	x := t.ownIndex()
	x.mu.Lock()
	defer x.mu.Unlock()
	return append([]int32{0}, x.of(topic)...)
}

func (x *Index) of(topic string) []int32 {
	if x.higher == nil {
		return nil
	}
	return (*x.higher)[topic]
}
