package workqueue_test

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/node/workqueue"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication"
)

// crowded is a node with jobs in queue 0, on a disk whose free space another file has taken.
type crowded struct {
	*node
	filler string
}

func startCrowded(t *testing.T, jobs int) crowded {
	n := crowded{node: startIn(t, filepath.Join(disktest.Tmpfs.New(t, 16), "store"), smallFiles, workqueue.Options{})}
	for range jobs {
		n.send(0, "a")
	}
	n.filler = n.crowd()
	return n
}

// crowd fills the disk with a file, and the space that the log has allocated with another topic.
func (n *node) crowd() (filler string) {
	_, err := n.store.Retain(ctx) // loads the journal
	must(n.t, errors.Join(err, n.store.Checkpoint(ctx)))
	replica, other := parts.Of(n.store), &message.Message{Topic: "other"}
	filler = disktest.Fill(n.t, filepath.Dir(n.store.Dir()))
	untilRefused(n.t, func(int) error {
		_, _, err := replica.Submit(ctx, work.Class{Origin: work.Urgent}, replica.Term(), other)
		return err
	})
	return filler
}

func (n *node) isUnsaved() bool {
	return storetest.Condition(n.store, warmlog.ProgressUnsaved, "") != nil
}

// lease leases a number of messages.
func (n *node) lease(count int) (leases []workqueue.Lease) {
	n.t.Helper()
	var b workqueue.Batch
	defer b.Release()
	for len(leases) < count {
		must(n.t, n.TakeFrom(ctx, workqueue.Request{Topic: "jobs", Max: count - len(leases)}, &b))
		if len(b.Leases) == 0 {
			n.t.Fatalf("%d of %d messages are leased", len(leases), count)
		}
		leases = append(leases, b.Leases...)
	}
	return leases
}

// crash returns a node with a copy of the files, on a disk with space.
func (n *node) crash() *node {
	restarted := startIn(n.t, storetest.CopyRunning(n.t, n.store.Dir()), smallFiles, n.o)
	restarted.seconds.Store(n.seconds.Load())
	return restarted
}

// unfinished returns the offsets of the messages that the group gets after its leases have expired.
func (n *node) unfinished() (offsets []int64) {
	n.t.Helper()
	n.passMinute()
	var b workqueue.Batch
	defer b.Release()
	for {
		must(n.t, n.TakeFrom(ctx, workqueue.Request{Topic: "jobs"}, &b))
		if b.Lost > 0 {
			n.t.Errorf("%d messages are reported as lost", b.Lost)
		}
		if len(b.Leases) == 0 {
			return slices.Sorted(slices.Values(offsets))
		}
		for _, l := range b.Leases {
			offsets = append(offsets, l.Offset)
		}
	}
}

func (n *node) wantUnfinished(want ...int64) {
	n.t.Helper()
	if got := n.unfinished(); !slices.Equal(got, want) {
		n.t.Errorf("the group gets the offsets %v, want %v", got, want)
	}
}

func TestCloseSavesADrainCompactly(t *testing.T) {
	closers := map[string]func(*node){
		"scheduler": (*node).replay,
		"store": func(n *node) {
			must(n.t, n.store.Close())
			o := smallFiles
			o.Clock = func() time.Time { return time.Unix(1_800_000_000+n.seconds.Load(), 0) }
			n.store = storetest.Create(n.t, n.store.Dir(), o)
			n.replay()
		},
	}
	storetest.Each(t, closers, func(t *testing.T, reopen func(*node)) {
		const jobs = 5000
		n := startCrowded(t, jobs)
		before := n.store.Stats().Written
		n.lease(1)
		mustDrain(t, n.Group, jobs-1)
		reopen(n.node)
		if grown := n.store.Stats().Written - before; grown > 4096 || n.isUnsaved() {
			t.Errorf("the log has grown by %d bytes; Health: %v", grown, n.store.Health())
		}
		n.seconds.Add(60)
		must(t, n.Ack(ctx, n.expect(one, "a2")...))
		n.wantUnfinished()
	})
}

func TestCrashOnAFullDiskRepeatsMessages(t *testing.T) {
	n := startCrowded(t, 4)
	leases := n.lease(3)
	must(t, n.Ack(ctx, leases[0], leases[2]))
	if !n.isUnsaved() {
		t.Errorf("no condition reports the progress in memory: %v", n.store.Health())
	}
	if got := n.crash().unfinished(); !slices.Contains(got, 1) || !slices.Contains(got, 3) {
		t.Errorf("the group gets the offsets %v", got)
	}
}

func TestProgressIsSavedWithoutClose(t *testing.T) {
	t.Parallel()
	storetest.Each(t, map[string]bool{"space returns": true, "disk stays full": false}, func(t *testing.T, frees bool) {
		n := startCrowded(t, 4)
		leases := n.lease(3)
		must(t, n.Ack(ctx, leases[0], leases[2]))
		if frees {
			disktest.Free(t, n.filler)
		}
		waitfor.True(t, "the end of the condition", func() bool {
			_, err := n.store.Retain(ctx)
			must(t, err)
			return !n.isUnsaved()
		})
		n.crash().wantUnfinished(1, 3)
	})
}

func TestForwardOfALeaseInMemoryIsAtomic(t *testing.T) {
	n := startCrowded(t, 4)
	leases, result := n.lease(3), &message.Message{Topic: "results"}
	large := &message.Message{Topic: "results", Body: make([]byte, 200<<10)} // the reserve has space for small ones
	is(t, n.Forward(ctx, leases[1], large), warmlog.ErrNoSpace)
	is(t, n.Complete(ctx, "jobs", 0, 1, large), warmlog.ErrNoSpace)
	is(t, n.Complete(ctx, "jobs", 0, 3, large), warmlog.ErrNoSpace)
	n.crash().wantUnfinished(0, 1, 2, 3)

	n.passMinute()
	leases = n.lease(4)
	disktest.Free(t, n.filler)
	i := slices.IndexFunc(leases, func(l workqueue.Lease) bool { return l.Offset == 3 })
	must(t, n.Forward(ctx, leases[i], result))
	restarted := n.crash()
	restarted.wantUnfinished(0, 1, 2)
	if results := restarted.end("results"); results != 1 {
		t.Errorf("%d results", results)
	}
}

// A save of many leases has several records. The log is cut after each of them, from the last to the first.
func TestInterruptedSaveSkipsNoMessage(t *testing.T) {
	const jobs = 3000
	n := startCrowded(t, jobs)
	begin := n.store.Stats().Written
	for _, l := range n.lease(jobs) {
		if l.Offset%2 == 1 {
			must(t, n.Ack(ctx, l))
		}
	}
	disktest.Free(t, n.filler)
	n.replay()
	var cuts []int64
	for v, err := range n.store.Records(ctx, begin) {
		must(t, err)
		cuts = append(cuts, v.PhysicalOffset())
	}
	if len(cuts) < 3 {
		t.Fatalf("the save has %d records", len(cuts))
	}
	for _, cut := range slices.Backward(cuts) {
		must(t, errors.Join(n.store.SetRole(ctx, getmessage.Slave), parts.Of(n.store).Truncate(ctx, cut),
			n.store.SetRole(ctx, getmessage.Master)))
		got := n.unfinished()
		even := slices.DeleteFunc(slices.Clone(got), func(offset int64) bool { return offset%2 == 1 })
		if len(even) != jobs/2 || len(slices.Compact(even)) != jobs/2 {
			t.Errorf("cut at %d: %d of %d unacknowledged messages return", cut, len(even), jobs/2)
		}
	}
}

func TestProgressIsSavedBeforeItsSegmentIsDeleted(t *testing.T) {
	const jobs = 6000 // three segments
	n := startCrowded(t, jobs)
	must(t, n.Ack(ctx, n.lease(1)...))
	n.replay()
	mustDrain(t, n.Group, jobs-1)
	n.expire()
	n.crash().wantUnfinished()
}

// The reserve is too small for so many leases. The snapshot that releases the segment has the state of the log.
func TestLeasesInMemoryDoNotStopRetention(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	const jobs = 40_000
	n := startCrowded(t, jobs)
	must(t, n.Ack(ctx, n.lease(1)...))
	n.replay()
	n.lease(jobs - 1)
	must(t, n.store.SetRetention(warmlog.Retention{MaxBytes: 2 << 20, Interval: time.Hour}))
	waitfor.True(t, "a short log", func() bool {
		_, err := n.store.Retain(ctx)
		must(t, err)
		low, end := n.store.Bounds()
		return end-low < 3<<20
	})
}

func TestSnapshotOmitsProgressInMemory(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	const jobs = 20_000
	n := startIn(t, filepath.Join(disktest.Tmpfs.New(t, 16), "store"), smallFiles, workqueue.Options{})
	n.send(0, "a")
	must(t, n.Ack(ctx, n.lease(1)...))
	must(t, n.fill(3, 200<<10))
	for range jobs {
		n.send(0, "a")
	}
	n.crowd()
	n.lease(jobs)
	low, end := n.store.Bounds()
	must(t, n.store.SetRetention(warmlog.Retention{MaxBytes: end - low - 400<<10, Interval: time.Hour}))
	if _, err := n.store.Retain(ctx); err != nil || n.store.Stats().Min == 0 {
		t.Fatalf("the first segment is kept: %v, %v", err, n.store.Health())
	}
	if got := n.crash().unfinished(); len(got) != jobs || got[0] != 1 {
		t.Errorf("%d of %d messages return", len(got), jobs)
	}
}

func TestDeletionDropsProgressInMemory(t *testing.T) {
	n := startCrowded(t, 3)
	must(t, n.Ack(ctx, n.lease(1)...))
	n.replay()
	n.lease(2)
	must(t, n.store.DeleteTopic(ctx, "jobs"))
	disktest.Free(t, n.filler)
	n.send(0, "x", "y")
	n.replay()
	n.expect(workqueue.Request{}, "x1y1")
}

func TestGroupWithProgressInMemoryCanBeDeleted(t *testing.T) {
	n := startCrowded(t, 3)
	lease := n.lease(1)
	n.replay()
	must(t, errors.Join(n.Ack(ctx, lease...), n.Delete(ctx)))
	n.crash().expect(workqueue.Request{}, "a1a1a1")
}

// After a crash the group would begin at another end, and skip the messages in between.
func TestStartAtTheEndNeedsARecord(t *testing.T) {
	n := startCrowded(t, 1)
	var b workqueue.Batch
	is(t, n.TakeFrom(ctx, workqueue.Request{Topic: "jobs", Start: workqueue.Last}, &b), warmlog.ErrNoSpace)
}

func TestSyncReportsProgressThatAFullDiskKeepsInMemory(t *testing.T) {
	n := startCrowded(t, 3)
	must(t, n.Ack(ctx, n.lease(2)...))
	is(t, n.store.Sync(ctx), warmlog.ErrNoSpace)
	disktest.Free(t, n.filler)
	waitfor.Success(t, "Sync", func() error { return n.store.Sync(ctx) })
	if left := n.crash().unfinished(); !slices.Equal(left, []int64{2}) {
		t.Errorf("after a crash, the jobs %v are left", left)
	}
}

// A receipt in memory has no record whose confirmation would show that the master is still in office.
func TestOrderedTakeAsksTheSlavesOnAFullDisk(t *testing.T) {
	n := startCrowded(t, 3)
	must(t, n.Ack(ctx, n.expect(one, "a1")...))
	if !n.isUnsaved() {
		t.Fatal("the receipt has found space")
	}
	var areSilent atomic.Bool
	store, ordered := parts.Of(n.store), workqueue.Request{Topic: "jobs", Max: 1, Ordered: true}
	store.Replication = elected{}
	store.SetReplicas(func() error { return nil }, func(context.Context, int64) (int, error) {
		if areSilent.Load() {
			return 0, replication.ErrNotHeld
		}
		return 1, nil
	}, nil)
	must(t, n.Ack(ctx, n.expect(ordered, "a1")...))
	areSilent.Store(true)
	var b workqueue.Batch
	if is(t, n.TakeFrom(ctx, ordered, &b), replication.ErrNotHeld); len(b.Leases) > 0 {
		t.Errorf("the job is handed out: %+v", b.Leases)
	}
}
