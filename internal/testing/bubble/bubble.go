// Package bubble runs tests of whole nodes on the simulated clock of [testing/synctest]. Stores are real files. The
// network and the lease are in memory.
//
//	func TestSlaveCatchesUp(t *testing.T) {
//		bubble.Run(t, func(t *testing.T) {
//			var o node.Options
//			bubble.Connect(t, &o.Replication)
//			...
//		})
//	}
//
// The clock advances only when all goroutines of the test wait for channels or timers. Computing and syncing take no
// time, so a busy machine causes no timeout. A test keeps the default timeouts, may sleep, and can assert on durations.
//
// The clock stands still while a goroutine waits for a mutex or a real socket, or loops without a pause. If that
// goroutine depends on a timer, the test hangs. So code that holds a lock during a network call or a timer uses
// wake.Mutex. If a test hangs, look for sync.Mutex.Lock in the stacks that go test -timeout prints. A goroutine that is
// left at the end fails the test.
//
// A test stays in real time if sockets, kills or file systems are its subject.
package bubble

import (
	"sync"
	"testing"
	"testing/synctest"
)

// worlds has the *world of each test that runs in a bubble, by its *testing.T.
var worlds sync.Map

// worldOf returns the world of a test, or nil outside a bubble.
func worldOf(t testing.TB) *world {
	found, _ := worlds.Load(t)
	w, _ := found.(*world)
	return w
}

// Run runs a test in a bubble, in parallel with other tests. The test cannot have subtests: see [Each].
func Run(t *testing.T, test func(*testing.T)) {
	t.Helper()
	t.Parallel()
	RunAlone(t, test)
}

// RunAlone is [Run] without t.Parallel, for a test that looks at the state of the whole process.
func RunAlone(t *testing.T, test func(*testing.T)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		worlds.Store(t, newWorld())
		t.Cleanup(func() { worlds.Delete(t) })
		test(t)
	})
}

// Each runs a subtest for each row of a table, each in its own bubble and in parallel with other tests.
func Each[V any](t *testing.T, rows map[string]V, test func(t *testing.T, row V)) {
	t.Parallel()
	for name, row := range rows {
		t.Run(name, func(t *testing.T) {
			Run(t, func(t *testing.T) { test(t, row) })
		})
	}
}

// Waiting starts a call in a new goroutine, and returns once the call waits. The channel gets its result. The test
// fails if the call returns without a wait.
func Waiting[V any](t testing.TB, call func() V) <-chan V {
	t.Helper()
	result := make(chan V, 1)
	go func() { result <- call() }()
	synctest.Wait()
	if len(result) > 0 {
		t.Fatalf("the call does not wait, and returns %+v", <-result)
	}
	return result
}
