package group_test

import (
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// The reserve has space for the trim, and the acknowledgements are in memory only.
func TestTrimConsumedIsNoMoreDurableThanAcknowledgements(t *testing.T) {
	storetest.Each(t, map[string]int{"the log has no cursor": 0, "it has leases": 4}, func(t *testing.T, logged int) {
		n := startIn(t, filepath.Join(disktest.Tmpfs.New(t, 16), "store"), smallFiles, group.Options{})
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

func TestWorkQueueFreesAFullDiskByTrimConsumed(t *testing.T) {
	long.Slow(t)
	o := smallFiles
	o.Retention = trimJobs
	n := startIn(t, filepath.Join(disktest.Tmpfs.New(t, 32), "store"), o, group.Options{})
	const queues, jobs = 1000, 3000
	for i := range int32(jobs) {
		_, err := n.store.Append(ctx, &message.Message{Topic: "jobs", QueueID: i % queues, Body: make([]byte, 1000)})
		must(t, err)
	}
	n.crowd()
	mustDrain(t, n.Group, jobs)
	n.checkTrimmed(jobs / queues)
	n.crash().wantUnfinished()
	n.mustResume()
}
