package dispatch_test

import (
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/testing/enginetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// waitsForLock reports whether a goroutine waits for a mutex within a method of the dispatcher.
func waitsForLock(method string) bool {
	all := make([]byte, 1<<20)
	for stack := range strings.SplitSeq(string(all[:runtime.Stack(all, true)]), "\n\n") {
		if strings.Contains(stack, "[sync.Mutex.Lock") && strings.Contains(stack, "(*Dispatcher)."+method+"(") {
			return true
		}
	}
	return false
}

// Dispatch finds no tombstone for the first record of a queue. The tombstone arrives before the queue is in the table.
func TestTombstoneClearsAQueueThatDispatchIsAdding(t *testing.T) {
	p := enginetest.NewParts(t)
	p.Dispatcher.SetForeign(true)
	p.Append(t, 0, 3)
	var running sync.WaitGroup
	added := make(chan error, 1)
	p.Dispatcher.Queues().Ensure("other", 0, func() *consumequeue.Queue { // holds the lock of the table
		running.Go(p.Dispatcher.Drain)
		waitfor.True(t, "dispatch adds the queue", func() bool { return waitsForLock("EnsureQueue") })
		running.Go(func() {
			added <- p.Dispatcher.AddTombstones([]consumequeue.Deletion{{Topic: topic, Position: p.Max()}})
		})
		waitfor.True(t, "the tombstone", func() bool { return len(added) > 0 || waitsForLock("AddTombstones") })
		return consumequeue.NewQueue("other", 0, &consumequeue.Options{FileSize: consumequeue.DefaultFileSize})
	})
	waitfor.Return(t, "dispatch and the tombstone", running.Wait)
	must(t, <-added)
	p.Dispatcher.Drain()
	p.CheckBounds(t, 0, 0, 0)
}
