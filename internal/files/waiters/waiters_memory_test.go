package waiters_test

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/waiters"
	"github.com/warmlog/warmlog/internal/testing/allocs"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// heap returns the bytes in use after a collection.
func heap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// 100,000 waiters on one queue, or on as many queues, take little memory and no goroutine. Each is
// called once.
func TestWaitersTakeLittleMemory(t *testing.T) {
	const waiters, maxBytes = 100_000, 1024
	for _, name := range []string{"one queue", "many queues"} {
		t.Run(name, func(t *testing.T) {
			ws, queues := newQueues(t, getmessage.Master, "a")
			var called [waiters]atomic.Int32
			var group sync.WaitGroup
			group.Add(waiters)
			goroutines, before := runtime.NumGoroutine(), heap()
			deadline := time.Now().Add(time.Hour)
			for n := range waiters {
				req := at(queues[0], 0)
				if name == "many queues" {
					req.QueueID = int32(n)
				}
				ws.Register(req, deadline.Add(time.Duration(n)*time.Millisecond), func(getmessage.Woken) {
					called[n].Add(1)
					group.Done()
				})
			}
			each := (heap() - before) / waiters
			t.Logf("%d bytes for each waiter", each)
			if each > maxBytes {
				t.Errorf("%d bytes for each waiter, more than %d", each, maxBytes)
			}
			if more := runtime.NumGoroutine() - goroutines; more > 10 { // the goroutines of finalizers and cleanups count while they run
				t.Errorf("%d goroutines for waiters", more)
			}
			if ws.Len() != waiters {
				t.Errorf("%d waiters", ws.Len())
			}
			if name == "many queues" {
				ws.WakeAll(getmessage.Changed)
			} else {
				queues[0].addVisible("x")
			}
			waitfor.Return(t, "all wake-ups", group.Wait)
			ws.Close()
			for n := range called {
				if c := called[n].Load(); c != 1 {
					t.Fatalf("waiter %d called %d times", n, c)
				}
			}
			if ws.Len() != 0 {
				t.Errorf("%d waiters left", ws.Len())
			}
		})
	}
}

// Waiters that were cancelled or woken are released long before their deadline, and what their callbacks
// refer to at once.
func TestWaitersAreReleased(t *testing.T) {
	const maxBytes = 8 << 20 // the runtime keeps the descriptors of ended goroutines
	for _, c := range []struct{ waiters, callbackBytes int }{{100_000, 0}, {1000, 64 << 10}} {
		ws, queues := newQueues(t, getmessage.Master, "a")
		deadline, before := time.Now().Add(time.Hour), heap()
		for n := range c.waiters {
			data := make([]byte, c.callbackBytes)
			cancel := ws.Register(at(queues[0], 0), deadline, func(getmessage.Woken) { clear(data) })
			if n%2 == 0 {
				cancel()
			} else {
				ws.Wake("a", 0, getmessage.Changed)
			}
		}
		ws.Close()
		if more := heap() - before; more > maxBytes {
			t.Errorf("%d bytes left of %d waiters with %d bytes each, more than %d", more, c.waiters, c.callbackBytes, maxBytes)
		}
		runtime.KeepAlive(ws)
	}
}

// Visible does not allocate for a queue without waiters.
func TestVisibleDoesNotAllocate(t *testing.T) {
	ws, queues := newQueues(t, getmessage.Master, "a")
	ws.Register(at(queues[0], 0), time.Time{}, func(getmessage.Woken) {})
	if n := allocs.PerCall(t, func() { ws.Visible("other", 3, 0, nil) }).Objects; n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// BenchmarkVisible makes a message visible in a queue without waiters, while other queues have none
// either, or 100.
func BenchmarkVisible(b *testing.B) {
	for _, name := range []string{"waiters=0", "waiters=100"} {
		b.Run(name, func(b *testing.B) {
			noQueue := func(string, int32) getmessage.Queue { return nil }
			ws := waiters.New(noQueue, func() getmessage.Role { return getmessage.Master })
			defer ws.Close()
			if name == "waiters=100" {
				for id := range int32(100) {
					ws.Register(&getmessage.Request{Topic: "other", QueueID: id}, time.Time{}, func(getmessage.Woken) {})
				}
			}
			for b.Loop() {
				ws.Visible("orders", 0, 0, nil)
			}
		})
	}
}
