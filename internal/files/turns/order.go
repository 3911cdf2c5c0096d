// Package turns decides which queue a reader of several queues reads next.
//
// Queues with messages take turns. On disk that alone is slow: a batch of a queue with few messages spans more of the
// log than one of a busy queue, so the queues drift apart, and each needs a scan of its own. With 16 uneven queues a
// backlog was read 7 times. So a queue whose next record is on disk yields its turn to the one whose next record comes
// first in the log. The queues then share one scan. Any other queue keeps its turn, so a backlog delays resident
// messages no more than before.
//
// Invariant: an order changes when a queue is read, never whether. Its places are hints that need no invalidation.
//
// Order.mu is held without another lock.
package turns

import (
	"container/heap"
	"sync"
	"sync/atomic"
)

// maxYields is the number of turns in a row that a queue yields. The turn that it then keeps shows whether its place
// is still true: an expired lease or a trim can have changed it. Less than 0.4 % of the batches are out of order.
const maxYields = 256

// firstStride is the part of the log that a batch is taken to span until a second place of its queue is known.
const firstStride = 1 << 30

// Resident is the place of a queue whose next record is not known to be on disk.
const Resident = -1

// Order has the places of a reader's queues on disk. The reader chooses a number for each queue. The zero value is
// ready for use, and a nil Order knows no place. All methods may be called concurrently.
type Order struct {
	count atomic.Int64 // of places; without any, no method takes the lock

	mu      sync.Mutex
	byQueue map[int]*place // guarded by mu
	sorted  byPhysical     // guarded by mu
}

type place struct {
	queue    int
	physical int64 // the last one that was set, plus a stride for each read since
	set      int64 // the last one that was set
	stride   int64 // between the last two
	yields   int
	index    int // in sorted
}

// Set records the physical offset of the next record of a queue, or [Resident].
func (o *Order) Set(queue int, physical int64) {
	if o == nil || physical == Resident && o.count.Load() == 0 {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	switch p := o.byQueue[queue]; {
	case p != nil && physical == Resident:
		heap.Remove(&o.sorted, p.index)
		delete(o.byQueue, queue)
	case p != nil:
		if physical > p.set {
			p.stride = physical - p.set
		}
		p.physical, p.set, p.yields = physical, physical, 0
		heap.Fix(&o.sorted, p.index)
	case physical != Resident:
		if o.byQueue == nil {
			o.byQueue = map[int]*place{}
		}
		p = &place{queue: queue, physical: physical, set: physical, stride: firstStride}
		o.byQueue[queue] = p
		heap.Push(&o.sorted, p)
	}
	o.count.Store(int64(len(o.sorted)))
}

// Pick returns the queue that is read in the turn of a queue. The reader then calls [Order.Set] for that one.
//
// Until then the queue counts as one batch further. Otherwise concurrent readers would all pick the same queue, and
// take it far ahead of the others.
func (o *Order) Pick(turn int) (queue int) {
	if o == nil || o.count.Load() == 0 {
		return turn
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	p := o.byQueue[turn]
	if p == nil {
		return turn
	}
	if p.yields < maxYields {
		p.yields++
		p = o.sorted[0]
	}
	p.physical += p.stride
	heap.Fix(&o.sorted, p.index)
	return p.queue
}

// byPhysical is a heap, the lowest physical offset first.
type byPhysical []*place

func (h byPhysical) Len() int           { return len(h) }
func (h byPhysical) Less(i, j int) bool { return h[i].physical < h[j].physical }

func (h byPhysical) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

func (h *byPhysical) Push(p any) {
	p.(*place).index = len(*h)
	*h = append(*h, p.(*place))
}

func (h *byPhysical) Pop() any {
	end := len(*h) - 1
	p := (*h)[end]
	(*h)[end] = nil
	*h = (*h)[:end]
	return p
}
