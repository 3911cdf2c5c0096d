package topicwatch

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestEachWaitingQueueIsMarkedOnceByFewGoroutines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const queues = 3 * maxWaits
		w, release := NewWatcher(nil), make(chan struct{})
		waits := NewWaits(t.Context(), w)
		defer waits.Close()
		var calls atomic.Int64
		for i := range int32(2 * queues) {
			waits.Go(i%queues, func(context.Context) {
				calls.Add(1)
				<-release
			})
		}
		synctest.Wait()
		if _, isMarked := w.take(); isMarked || calls.Load() != maxWaits {
			t.Errorf("%d waits have begun, or a queue is marked early", calls.Load())
		}
		close(release)
		if synctest.Wait(); calls.Load() != queues || len(w.marked) != queues {
			t.Errorf("%d waits have marked %d queues", calls.Load(), len(w.marked))
		}
	})
}
