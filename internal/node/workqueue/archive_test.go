package workqueue_test

import (
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/node/workqueue"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/buckettest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

func archiving(bucket *buckettest.Bucket) warmlog.Options {
	return warmlog.Options{
		SegmentSize: 64 << 10, Retention: warmlog.Retention{MaxBytes: 128 << 10},
		Archive: warmlog.Archive{Bucket: bucket},
	}
}

// leaveToArchive deletes the present log.
func (n *node) leaveToArchive() {
	end := n.store.Stats().Written
	for range 30 {
		_, err := n.store.Append(ctx, &message.Message{Topic: "other", Body: make([]byte, 10_000)})
		must(n.t, err)
	}
	waitfor.Call(n.t, "the upload", n.store.FlushArchive)
	waitfor.AtLeast(n.t, "the beginning of the log", end, func() int64 {
		_, err := n.store.Retain(ctx)
		must(n.t, err)
		return n.store.Stats().Min
	})
}

func TestArchivedJobsAreRepeatedAndBecomeDeadLetters(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		bucket, o := buckettest.New(t), workqueue.Options{Backoff: []time.Duration{time.Second}}
		n := start(t, archiving(bucket), o)
		n.send(0, "a", "b")
		n.expect(workqueue.Request{Max: 1}, "a1")
		n.leaveToArchive()
		must(t, n.scheduler.Close())
		must(t, n.store.Close())
		bucket.Set(buckettest.Down)
		n = startIn(t, n.store.Dir(), archiving(bucket), o)
		n.seconds.Add(60)
		n.expect(workqueue.Request{}, "")
		if count, oldest, err := n.Backlog(ctx, "jobs", 0); count != 2 || oldest != 0 || err != nil {
			t.Errorf("a backlog of %d from %d on: %v", count, oldest, err)
		}
		bucket.Set(nil)
		time.Sleep(5 * time.Second)
		n.expect(workqueue.Request{Max: 1}, "a2")
		n.seconds.Add(60)
		n.expect(workqueue.Request{}, "b1")
		n.leaveToArchive()
		dead := ""
		for v, err := range n.store.Messages(ctx, "%DLQ%g", 0, 0) {
			must(t, err)
			dead += string(v.Body())
		}
		if dead != "a" {
			t.Errorf("the dead letters are %q", dead)
		}
	})
}

func TestCorruptFirstLeaseRepeatsArchivedJobs(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		n := start(t, archiving(buckettest.New(t)), workqueue.Options{})
		n.send(0, "a", "b", "c")
		n.leaveToArchive()
		n.expect(workqueue.Request{Max: 1}, "a1")
		records := n.journalRecords()
		n.expect(workqueue.Request{Max: 1}, "b1")
		for _, at := range records {
			n.corrupt(at)
		}
		if n.replay(); len(n.drainJobs()) != 3 {
			t.Error("a job is lost")
		}
	})
}
