package bench

import (
	"os"
	"slices"
	"sync"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/backlog"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

// besideTail replays a log of four times the memory limit while a producer and its consumers work at the end of the
// log. The floor is their latency without the replay.
func besideTail(c *catchUp) {
	l := backlog.Write(c, c.shape, scaled[int64](4*smallMemory))
	tailBytes := scaled[int64](smallMemory / 4)
	phase := scaled(2 * time.Second)
	l.Cold(c, func(store *warmlog.Store) {
		t := liveTail{c, store, c.shape.Messages(topic)}
		for range tailBytes / int64(c.shape.Body) {
			_, err := store.Append(c.Context(), t.next())
			check(c, err)
		}
		check(c, store.Checkpoint(c.Context())) // dirty pages would stay resident anyway
		resident := 1.0
		backlog.ReportMedians(c.B, func() backlog.Figures {
			alone := t.during(phase, func() { time.Sleep(phase) })
			var r backlog.Result
			busy := t.during(phase, func() { r = c.replayFor(phase, store, l) })
			resident = min(resident, t.resident(tailBytes))
			return backlog.Figures{
				"MB/s": r.Rate(), "read/delivered": r.Amplification(),
				"append-p99-us": busy.append, "append-p99-x-alone": busy.append / alone.append,
				"pull-p99-us": busy.pull, "pull-p99-x-alone": busy.pull / alone.pull,
			}
		})
		c.ReportMetric(100*resident, "tail-resident-%")
	})
}

// replayFor replays all queues again and again.
func (c *catchUp) replayFor(d time.Duration, store *warmlog.Store, l *backlog.Log) backlog.Result {
	return c.disk.Measure(c, os.Getpid(), func() (total backlog.Result) {
		for total.Elapsed < d {
			r := backlog.Replay(c, store, l.Readers("group"), 1, d-total.Elapsed)
			total.Delivered += r.Delivered
			total.Elapsed += r.Elapsed
		}
		return total
	})
}

// liveTail is a producer of 10,000 messages a second, with a consumer for each queue.
type liveTail struct {
	*catchUp
	store *warmlog.Store
	next  func() *message.Message
}

// tailLatency has 99th percentiles in µs.
type tailLatency struct{ append, pull float64 }

// during runs producer and consumers for a time, and work beside them.
func (t liveTail) during(d time.Duration, work func()) tailLatency {
	perQueue := int64(d/appendInterval) / int64(t.shape.Queues)
	var running sync.WaitGroup
	defer running.Wait() // if work fails
	var appends []time.Duration
	pulls := make([][]time.Duration, t.shape.Queues)
	for id := range pulls {
		end, err := t.store.QueueEnd(t.Context(), topic, int32(id))
		check(t, err)
		req := getmessage.Request{Group: "tail", Topic: topic, QueueID: int32(id), Offset: end}
		running.Go(func() { pulls[id] = t.consume(req, end+perQueue) })
	}
	running.Go(func() { appends = t.produce(perQueue * int64(t.shape.Queues)) })
	work()
	running.Wait()
	if t.Failed() {
		t.FailNow()
	}
	return tailLatency{p99(appends), p99(slices.Concat(pulls...))}
}

const appendInterval = 100 * time.Microsecond

// produce returns the times of n appends.
func (t liveTail) produce(n int64) (times []time.Duration) {
	began := time.Now()
	for i := range time.Duration(n) {
		time.Sleep(i*appendInterval - time.Since(began))
		m := t.next()
		var err error
		times = append(times, timed(func() { _, err = t.store.Append(t.Context(), m) }))
		if err != nil {
			t.Error(err)
			break
		}
	}
	return times
}

// consume polls a queue up to an offset, and returns the times of the pulls that found messages.
func (t liveTail) consume(req getmessage.Request, end int64) (times []time.Duration) {
	var batch getmessage.Batch
	defer batch.Release()
	waitfor.Spin(t, "the end of the queue", func() (int64, bool) {
		var err error
		took := timed(func() { err = t.store.Get(t.Context(), &req, &batch) })
		if err != nil {
			t.Error(err)
		}
		if batch.Bytes > 0 {
			times = append(times, took)
			req.Offset = batch.NextOffset
		}
		if req.Offset >= batch.MaxOffset {
			time.Sleep(2 * time.Millisecond)
		}
		return req.Offset, req.Offset >= end || t.Failed()
	})
	return times
}

// resident returns the resident share of the last bytes of the log.
func (t liveTail) resident(bytes int64) float64 {
	_, end := t.store.Bounds()
	var pages, resident int64
	for _, s := range t.store.Segments() {
		if from, to := max(s.From, end-bytes), min(s.To, end); from < to {
			count := backlog.Resident(t, s.File, from-s.From, to-from)
			pages += count.Pages
			resident += count.Resident
		}
	}
	return float64(resident) / float64(pages)
}

// p99 returns the 99th percentile in µs.
func p99(times []time.Duration) float64 {
	slices.Sort(times)
	return times[len(times)*99/100].Seconds() * 1e6
}
