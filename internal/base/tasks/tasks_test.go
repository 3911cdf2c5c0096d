package tasks

import (
	"runtime"
	"runtime/metrics"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestBlockedTasksDelayNoOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const count = 1000
		var q Queue
		var started atomic.Int32
		release := make(chan struct{})
		for i := range count {
			q.Go(func() {
				started.Add(1)
				switch i % 4 {
				case 0:
					<-release
				case 1:
					runtime.Goexit()
				case 2:
					inner := make(chan struct{})
					q.Go(func() { close(inner) })
					<-inner
				}
			})
		}
		synctest.Wait()
		if started.Load() != count || q.HasWaiting() {
			t.Errorf("%d of %d tasks have started", started.Load(), count)
		}
		close(release) // the test fails if a goroutine stays
	})
}

func TestShortTasksShareGoroutines(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	created := func() uint64 {
		sample := []metrics.Sample{{Name: "/sched/goroutines-created:goroutines"}}
		metrics.Read(sample)
		return sample[0].Value.Uint64()
	}
	const count = 10_000
	var q Queue
	var done sync.WaitGroup
	done.Add(count)
	before := created()
	for range count {
		q.Go(done.Done)
	}
	done.Wait()
	if n := created() - before; n > count/10 {
		t.Errorf("%d goroutines for %d tasks", n, count)
	}
}
