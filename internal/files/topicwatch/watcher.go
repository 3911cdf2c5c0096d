package topicwatch

import "sync"

// Watcher is the line of the queues that a reader has to look at. A queue is in it at most once, so queues with
// messages take turns. One goroutine calls Next. The other methods may be called concurrently, and do not block.
type Watcher struct {
	only   map[int32]bool // nil: all queues of the topic
	signal chan struct{}  // has a value after a mark

	mu     sync.Mutex
	line   []int32        // from head on; guarded by mu
	head   int            // guarded by mu
	marked map[int32]bool // the queues in line; guarded by mu
	all    bool           // MarkAll was called; guarded by mu
}

// NewWatcher returns a watcher of some queues, or of all if there are none.
func NewWatcher(queues []int32) *Watcher {
	w := &Watcher{signal: make(chan struct{}, 1), marked: map[int32]bool{}}
	if len(queues) > 0 {
		w.only = make(map[int32]bool, len(queues))
	}
	for _, queue := range queues {
		w.only[queue] = true
	}
	return w
}

// Overlaps reports whether two watchers of a topic have a queue in common.
func (w *Watcher) Overlaps(other *Watcher) bool {
	for queue := range w.only {
		if other.only[queue] {
			return true
		}
	}
	return w.only == nil || other.only == nil
}

// Watches reports whether a queue is one of the watcher's.
func (w *Watcher) Watches(queue int32) bool { return w.only == nil || w.only[queue] }

// Mark puts a queue at the end of the line, unless it is in the line or is not watched.
func (w *Watcher) Mark(queue int32) {
	if !w.Watches(queue) {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.marked[queue] {
		w.marked[queue] = true
		w.line = append(w.line, queue)
		w.wake()
	}
}

// MarkAll makes the next call of Next return [All].
func (w *Watcher) MarkAll() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.all = true
	w.wake()
}

func (w *Watcher) wake() {
	select {
	case w.signal <- struct{}{}:
	default: // a signal is pending
	}
}

// All is the result of [Watcher.Next] if any queue may have changed. The reader then marks each queue that exists.
const All = -1

// Next waits for a marked queue, and takes it from the line. To interrupt it, call MarkAll: readers that waited for a
// shared context would contend for the lock of its channel.
func (w *Watcher) Next() (queue int32) {
	for {
		if queue, ok := w.take(); ok {
			return queue
		}
		<-w.signal
	}
}

func (w *Watcher) take() (queue int32, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.all {
		w.all = false
		return All, true
	}
	if len(w.line) == 0 {
		return 0, false
	}
	queue = w.line[w.head]
	if w.head++; 2*w.head >= len(w.line) { // reuses the memory
		w.line, w.head = append(w.line[:0], w.line[w.head:]...), 0
	}
	delete(w.marked, queue)
	return queue, true
}
