package consumequeue

import (
	"slices"
	"sync"
)

// topicIDs finds the queues of one topic in a [Table], at a cost that other topics do not add to.
type topicIDs struct {
	mu sync.Mutex
	// higher has the sorted ids other than 0 of each topic. So topics with one queue take no memory here. Guarded by
	// mu.
	higher map[string][]int32
}

func (x *topicIDs) add(topic string, id int32) {
	if id == 0 {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.higher == nil {
		x.higher = map[string][]int32{}
	}
	ids := x.higher[topic]
	i, _ := slices.BinarySearch(ids, id)
	x.higher[topic] = slices.Insert(ids, i, id)
}

func (x *topicIDs) remove(topic string, id int32) {
	x.mu.Lock()
	defer x.mu.Unlock()
	ids := x.higher[topic]
	switch i, found := slices.BinarySearch(ids, id); {
	case found && len(ids) == 1:
		delete(x.higher, topic)
	case found:
		x.higher[topic] = slices.Delete(ids, i, i+1)
	}
}

// PossibleIDs returns 0 and the other ids of a topic's queues, in ascending order. The table may lack queue 0.
func (t *Table) PossibleIDs(topic string) []int32 {
	t.ids.mu.Lock()
	defer t.ids.mu.Unlock()
	return append([]int32{0}, t.ids.higher[topic]...)
}
