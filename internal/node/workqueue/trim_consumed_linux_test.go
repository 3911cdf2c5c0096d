package workqueue_test

import (
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog/internal/node/workqueue"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// The reserve has space for the trim, and the acknowledgements are in memory only.
func TestTrimConsumedIsNoMoreDurableThanAcknowledgements(t *testing.T) {
	storetest.Each(t, map[string]int{"the log has no cursor": 0, "it has leases": 4}, func(t *testing.T, logged int) {
		n := startIn(t, filepath.Join(disktest.Tmpfs.New(t, 16), "store"), smallFiles, workqueue.Options{})
		n.send(0, "a", "b", "c", "d")
		leases := n.lease(logged)
		n.crowd()
		must(t, n.store.SetRetention(trimJobs))
		leases = append(leases, n.lease(4-logged)...)
		must(t, n.Ack(ctx, leases...))
		if !n.isUnsaved() {
			t.Fatal("the log has the acknowledgements")
		}
		n.checkTrimmed(4)
		n.crash().wantUnfinished()
	})
}

// Each queue that the group begins to read on the full disk adds to the need of the headroom, which cannot grow.
func TestWorkQueueFreesAFullDiskByTrimConsumed(t *testing.T) {
	long.Slow(t)
	storetest.Each(t, map[string]slowDrain{
		"in one go":                          {},
		"the group has begun before":         {early: 1},
		"retention frees nothing in between": {first: 2},
		"retention frees a segment":          {first: 1500},
	}, testWorkQueueFreesAFullDisk)
}

// slowDrain has the numbers of jobs that are done before the disk is full, and then before a first run of retention.
type slowDrain struct{ early, first int }

func testWorkQueueFreesAFullDisk(t *testing.T, d slowDrain) {
	o := smallFiles
	o.Retention = trimJobs
	n := startIn(t, filepath.Join(disktest.Tmpfs.New(t, 32), "store"), o, workqueue.Options{})
	const queues, jobs = 1000, 3000
	for i := range int32(jobs) {
		_, err := n.store.Append(ctx, &message.Message{Topic: "jobs", QueueID: i % queues, Body: make([]byte, 1000)})
		must(t, err)
	}
	must(t, n.store.Dispatch(ctx))
	n.finish(d.early)
	n.crowd()
	n.finish(d.first)
	_, err := n.store.Retain(ctx)
	must(t, err)
	mustDrain(t, n.Group, jobs-d.early-d.first)
	n.checkTrimmed(jobs / queues)
	n.crash().wantUnfinished()
	n.mustResume()
}

// finish leases and acknowledges a number of messages, one by one.
func (n *node) finish(count int) {
	n.t.Helper()
	var b workqueue.Batch
	defer b.Release()
	for range count {
		must(n.t, n.Take(1, &b))
		must(n.t, n.Ack(ctx, b.Leases...))
	}
}
