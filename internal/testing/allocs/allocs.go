// Package allocs counts the allocations of the code that a test calls.
//
// The counters of the runtime, and so [testing.AllocsPerRun], include all goroutines. The background work of a store,
// or a goroutine that an earlier test has left, then makes a test fail by chance. So [PerCall] has the runtime record
// the stack of each allocation, and counts only those below the measured call.
//
// A measurement changes settings of the process, so its test must not be parallel.
package allocs

import (
	"reflect"
	"runtime"
	"slices"
	"testing"
)

const (
	// calls is the number of calls that PerCall measures.
	calls = 200
	// tinyBlock is the size of the blocks into which the runtime packs small objects without pointers.
	tinyBlock = 16
)

// Count is a number of allocated objects, and their size.
type Count struct{ Objects, Bytes int64 }

// PerCall returns what a call of f allocates in its own goroutine. Like [testing.AllocsPerRun] it leaves out the first
// call, which may fill pools and buffers, and rounds the average of the others down.
func PerCall(t testing.TB, f func()) Count {
	t.Helper()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // a sync.Pool has a part for each processor
	defer func(rate int) { runtime.MemProfileRate = rate }(runtime.MemProfileRate)
	before, blocksBefore := recorded()
	f()
	all := InProcess(t, func() {
		runtime.MemProfileRate = 1
		repeat(f)
		runtime.MemProfileRate = 0
	})
	after, blocks := recorded()
	objects := after.Objects - before.Objects
	if blocks > blocksBefore {
		// Only the object that begins a tiny block is recorded. So each block may hide one in each other byte, and so
		// may the block that was begun before the calls.
		objects = min(all.Objects, objects+(blocks-blocksBefore+1)*(tinyBlock-1))
	}
	return Count{objects / calls, (after.Bytes - before.Bytes) / calls}
}

// repeat marks the stacks of the measured calls.
//
//go:noinline
func repeat(f func()) {
	for range calls {
		f()
	}
}

func isInRepeat(returnAddress uintptr) bool {
	f := runtime.FuncForPC(returnAddress - 1)
	return f != nil && f.Entry() == reflect.ValueOf(repeat).Pointer()
}

// recorded returns what all measured calls have allocated so far, and how many of the objects may be tiny blocks.
func recorded() (sum Count, blocks int64) {
	runtime.GC() // publishes the profile
	var records []runtime.MemProfileRecord
	n, fits := runtime.MemProfile(nil, true)
	for !fits {
		records = make([]runtime.MemProfileRecord, 2*n)
		n, fits = runtime.MemProfile(records, true)
	}
	for _, r := range records[:n] {
		isCut := len(r.Stack()) == len(r.Stack0) // the mark may be missing
		if !isCut && !slices.ContainsFunc(r.Stack(), isInRepeat) {
			continue
		}
		sum.Objects += r.AllocObjects
		sum.Bytes += r.AllocBytes
		if r.AllocBytes == r.AllocObjects*tinyBlock {
			blocks += r.AllocObjects
		}
	}
	return sum, blocks
}

// InProcess returns what all goroutines allocate during one call of f. It is for work that other goroutines do for f,
// such as dispatch or a cold read, and needs a limit far above what an idle store allocates.
func InProcess(t testing.TB, f func()) Count {
	t.Helper()
	t.Setenv("WARMLOG_TEST_ALLOCS", "1") // panics in a parallel test, which would count the others
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return Count{int64(after.Mallocs - before.Mallocs), int64(after.TotalAlloc - before.TotalAlloc)}
}
