package commitlog_test

import (
	"math"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// Dispatch waits like this.
func TestOnlyVisibleRecordsWakeTheirWaiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		master, slave := newLog(t, false), newLog(t, false)
		watch := func(l *testLog) (looks, seen *atomic.Int64) {
			looks, seen = new(atomic.Int64), new(atomic.Int64)
			l.a.SetLimit(0)
			go func() {
				_ = l.a.WaitShown(t.Context(), func() bool { // until the end of the test
					looks.Add(1)
					seen.Store(l.Max())
					return false
				})
			}()
			return looks, seen
		}
		appendToBoth := func() {
			master.append(100)
			r := master.records[len(master.records)-1]
			must(t, slave.a.AppendRaw(r.offset, r.data))
			synctest.Wait()
		}
		masterLooks, masterSeen := watch(master)
		slaveLooks, slaveSeen := watch(slave)
		appendToBoth() // begins the first segments
		before := masterLooks.Load() + slaveLooks.Load()
		for range 10 {
			appendToBoth()
		}
		if looks := masterLooks.Load() + slaveLooks.Load() - before; looks != 0 {
			t.Errorf("hidden records have caused %d wake-ups", looks)
		}
		wantSeen := func(what string) {
			synctest.Wait()
			if end := master.a.End(); masterSeen.Load() != end || slaveSeen.Load() != end {
				t.Errorf("%s: the waiters have seen %d and %d, want %d", what, masterSeen.Load(), slaveSeen.Load(), end)
			}
		}
		master.a.SetLimit(math.MaxInt64)
		slave.a.SetLimit(math.MaxInt64)
		wantSeen("a higher limit")
		appendToBoth()
		wantSeen("a visible record")
	})
}
