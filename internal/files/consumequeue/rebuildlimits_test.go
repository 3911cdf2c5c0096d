package consumequeue_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// badDisk is a log that contradicts every entry while isBad is set. Its scans take a while, and are counted.
type badDisk struct {
	*commitLog
	isBad                   atomic.Bool
	scans, running, busiest atomic.Int64
}

func (l *badDisk) Holds(topic string, id int32, off int64, e consumequeue.Entry) bool {
	return !l.isBad.Load() && l.commitLog.Holds(topic, id, off, e)
}

func (l *badDisk) Scan(
	ctx context.Context, topic string, id int32, from, to int64, found func(int64, consumequeue.Entry) error,
) error {
	l.scans.Add(1)
	if n := l.running.Add(1); n > l.busiest.Load() {
		l.busiest.Store(n)
	}
	defer l.running.Add(-1)
	time.Sleep(10 * time.Millisecond)
	return l.commitLog.Scan(ctx, topic, id, from, to, found)
}

// queuesOnBadDisk returns queues of one store with the same messages.
func queuesOnBadDisk(t *testing.T, n int32, rebuilds *sync.WaitGroup) (log *badDisk, all []*consumequeue.Queue) {
	log = &badDisk{commitLog: &commitLog{}}
	_, o := newQueue(t.TempDir(), log.commitLog, 8)
	o.Log = log
	o.Background = func(_ *consumequeue.Queue, run func(context.Context)) bool {
		rebuilds.Go(func() { run(t.Context()) })
		return true
	}
	entry := log.add(0, 0, 100, 0).entry.AppendTo(nil)
	for id := range n {
		q := consumequeue.NewQueue("T", id, o)
		q.Begin(0)
		q.Append(entry)
		all = append(all, q)
	}
	log.isBad.Store(true)
	return log, all
}

func TestRebuildThatDoesNotHelpIsRepeatedRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var rebuilds sync.WaitGroup
		log, all := queuesOnBadDisk(t, 1, &rebuilds)
		q := all[0]
		for end := time.Now().Add(10 * time.Minute); time.Now().Before(end) && log.scans.Load() < 100; {
			if err := q.Rebuild(t.Context(), 0, false); !errors.Is(err, consumequeue.ErrRebuilding) {
				storetest.Must(t, err)
			}
			rebuilds.Wait()
		}
		if n := log.scans.Load(); n < 10 || n > 25 {
			t.Errorf("%d rebuilds in ten minutes", n)
		}
		if err := q.Rebuild(t.Context(), 0, true); !errors.Is(err, consumequeue.ErrRebuilding) {
			t.Errorf("a reader that waits gets %v during the pause", err)
		}
		log.isBad.Store(false)
		storetest.Must(t, q.Rebuild(t.Context(), 0, false))
	})
}

func TestFewQueuesAreRebuiltAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var readers sync.WaitGroup
		log, all := queuesOnBadDisk(t, 50, &readers)
		for _, q := range all {
			readers.Go(func() {
				if err := q.Rebuild(t.Context(), 0, false); err != nil {
					t.Error(err)
				}
			})
		}
		readers.Wait()
		if log.scans.Load() != 50 || log.busiest.Load() > 4 {
			t.Errorf("%d rebuilds, up to %d at once", log.scans.Load(), log.busiest.Load())
		}
	})
}
