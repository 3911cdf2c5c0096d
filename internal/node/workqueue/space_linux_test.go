package workqueue_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/node/workqueue"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

// smallDisk returns the free space of a test in MiB. XFS and btrfs have a minimum size, of which the store keeps a part
// free.
func smallDisk(kind disktest.Kind) int64 { return 6 + kind.MinMegabytes()/25 }

var smallFiles = storetest.ManualRetention(warmlog.Options{SegmentSize: 256 << 10, QueueFileSize: 20_000})

// startOnSmallDisk returns a node with the recommended limits, which keep the group's messages.
func startOnSmallDisk(t *testing.T, kind disktest.Kind, o workqueue.Options) *node {
	long.Slow(t)
	dir := filepath.Join(kind.New(t, smallDisk(kind)), "store")
	n := startIn(t, dir, smallFiles, o)
	limits := warmlog.RocketMQRetention()
	if kind.MinMegabytes() > 0 { // most of the disk is used by another file
		limits = warmlog.Retention{MaxBytes: 1 << 20}
	}
	limits.KeepUnread, limits.Readers, limits.Interval = true, n.Readers, time.Hour
	must(t, n.store.SetRetention(limits))
	return n
}

// untilRefused repeats a call until it fails with ErrNoSpace, and returns the number of successes.
func untilRefused(t testing.TB, call func(i int) error) int {
	t.Helper()
	const more = 1_000_000 // than a disk has room for
	for i := range more {
		err := call(i)
		if errors.Is(err, warmlog.ErrNoSpace) {
			return i
		}
		must(t, err)
	}
	t.Fatalf("%d calls were accepted", more)
	return 0
}

// produce appends small messages to three queues until the store refuses them.
func (n *node) produce(topic string) int {
	n.t.Helper()
	return untilRefused(n.t, func(i int) error {
		_, err := n.store.Append(ctx, &message.Message{Topic: topic, QueueID: int32(i % 3), Body: make([]byte, 20)})
		return err
	})
}

// drain leases and acknowledges messages one by one, without any help of retention.
func drain(g *workqueue.Group) (done int, err error) {
	var b workqueue.Batch
	defer b.Release()
	for ; ; done++ {
		if err := g.Take(1, &b); err != nil || len(b.Leases) == 0 {
			return done, err
		}
		if err := g.Ack(ctx, b.Leases...); err != nil {
			return done, err
		}
	}
}

func mustDrain(t testing.TB, g *workqueue.Group, want int) {
	t.Helper()
	if done, err := drain(g); done != want || err != nil {
		t.Fatalf("%d of %d messages are acknowledged: %v", done, want, err)
	}
}

// mustResume checks that retention makes room for producers.
func (n *node) mustResume() {
	n.t.Helper()
	must(n.t, n.store.Dispatch(ctx))
	waitfor.Success(n.t, "an append after retention", func() error {
		_, err := n.store.Retain(ctx)
		must(n.t, err)
		_, err = n.store.Append(ctx, &message.Message{Topic: "jobs"})
		return err
	})
	if c := storetest.Condition(n.store, warmlog.NoSpace, n.store.Dir()); c != nil {
		n.t.Error(c.Err)
	}
}

func (n *node) another(name string) *workqueue.Group {
	g, err := workqueue.Open(n.scheduler.Store(), name, n.o)
	must(n.t, err)
	return g
}

func TestGroupsDrainAFullDisk(t *testing.T) {
	disktest.Each(t, func(t *testing.T, kind disktest.Kind) {
		n := startOnSmallDisk(t, kind, workqueue.Options{})
		second := n.another("a second group with a long name")
		jobs := n.produce("jobs")
		if jobs < 2000 {
			t.Errorf("only %d jobs are accepted", jobs)
		}
		is(t, n.store.Health(), warmlog.ErrNoSpace)
		n.produce("other")
		mustDrain(t, n.Group, jobs)
		mustDrain(t, second, jobs)
		n.mustResume()
	})
}

// The slot table of the index is larger than this disk, and its keys are written at the next checkpoint.
func TestKeysLeaveTheSpaceOfTheBacklog(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	o := smallFiles
	o.IndexEntries = 20_000_000
	n := startIn(t, filepath.Join(disktest.Tmpfs.New(t, 6), "store"), o, workqueue.Options{})
	jobs := untilRefused(t, func(i int) error {
		_, err := n.store.Append(ctx, &message.Message{Topic: "jobs", Keys: strconv.Itoa(i * 7919)})
		return err
	})
	must(t, errors.Join(n.store.Dispatch(ctx), n.store.Checkpoint(ctx)))
	found, err := n.store.FindByKey(ctx, warmlog.KeyQuery{Topic: "jobs", Key: "7919"})
	if len(found.Offsets) != 1 || err != nil {
		t.Errorf("the search finds %v: %v", found.Offsets, err)
	}
	mustDrain(t, n.Group, jobs)
}

// Calls that finish no work end with ErrNoSpace, and leave the space of the backlog.
func TestOtherCallsLeaveTheSpaceOfTheBacklog(t *testing.T) {
	calls := map[string]func(*node, workqueue.Lease) error{
		"extend": func(n *node, l workqueue.Lease) error {
			_, err := n.Extend(ctx, l, time.Second)
			return err
		},
		"seek": func(n *node, _ workqueue.Lease) error { return n.Seek(ctx, "jobs", 7, workqueue.First) },
		"timer": func(n *node, _ workqueue.Lease) error {
			id, err := n.scheduler.At(ctx, &message.Message{Topic: "other"}, n.store.Now().Add(time.Hour))
			if err != nil {
				return err
			}
			return n.scheduler.Cancel(ctx, id)
		},
		"late group": func(n *node, _ workqueue.Lease) error {
			late := n.another("late")
			_, err := drain(late)
			return errors.Join(err, late.Delete(ctx))
		},
	}
	storetest.Each(t, calls, func(t *testing.T, call func(*node, workqueue.Lease) error) {
		n := startOnSmallDisk(t, disktest.Tmpfs, workqueue.Options{})
		n.send(0, "a")
		lease := n.expect(one, "a1")[0]
		jobs := n.produce("jobs")
		untilRefused(t, func(int) error { return call(n, lease) })
		n.passMinute()
		mustDrain(t, n.Group, jobs+1)
		n.mustResume()
	})
}

// Workers that keep failing use up the spare space. Their messages are still leased, so that they can be acknowledged.
func TestExpiredLeasesNeedNoSpace(t *testing.T) {
	n := startOnSmallDisk(t, disktest.Tmpfs, workqueue.Options{})
	n.send(0, "a")
	jobs := n.produce("jobs")
	var b workqueue.Batch
	defer b.Release()
	const attempts = 5000
	for attempt := 1; attempt <= attempts; attempt++ {
		must(t, n.TakeFrom(ctx, workqueue.Request{Topic: "jobs", Max: 1}, &b))
		if len(b.Leases) != 1 || b.Leases[0].Offset != 0 || b.Leases[0].Attempt != attempt {
			t.Fatalf("attempt %d has the leases %#v", attempt, b.Leases)
		}
		n.seconds.Add(11)
	}
	if records := n.end(warmlog.JournalTopic); records >= attempts {
		t.Fatalf("the disk had space for all %d records", records)
	}
	mustDrain(t, n.Group, jobs+1)
	n.replay()
	n.passMinute()
	mustDrain(t, n.Group, 0)
}

// startWithDueDeadLetter returns a node on a full disk with a large job that has no attempt left, and the number of the
// jobs after it. Some segments of another topic precede the job.
func startWithDueDeadLetter(t *testing.T, segmentsBefore int) (n *node, jobs int) {
	n = startOnSmallDisk(t, disktest.Tmpfs, workqueue.Options{Backoff: []time.Duration{0}})
	must(t, n.fill(segmentsBefore, 200<<10))
	_, err := n.store.Append(ctx, &message.Message{Topic: "jobs", Body: make([]byte, 200<<10)})
	must(t, err)
	var b workqueue.Batch
	defer b.Release()
	for range 2 {
		n.passMinute()
		must(t, n.Take(1, &b))
	}
	jobs = n.produce("jobs")
	untilRefused(t, func(int) error {
		_, err := n.Extend(ctx, b.Leases[0], time.Second)
		return err
	})
	n.passMinute()
	return n, jobs
}

func TestDeadLetterOfTheOldestSegmentHasSpace(t *testing.T) {
	n, _ := startWithDueDeadLetter(t, 0)
	n.lease(1)
	if dead := n.end("%DLQ%g"); dead != 1 {
		t.Errorf("%d dead letters", dead)
	}
}

func TestDeadLetterWithoutSpaceBlocksNoOtherMessage(t *testing.T) {
	n, jobs := startWithDueDeadLetter(t, 1)
	var b workqueue.Batch
	is(t, n.TakeFrom(ctx, workqueue.Request{Topic: "jobs"}, &b), warmlog.ErrNoSpace)
	mustDrain(t, n.Group, jobs)
	_, err := n.store.Retain(ctx) // deletes the segment before it
	must(t, err)
	n.passMinute()
	mustDrain(t, n.Group, 0)
	if dead := n.end("%DLQ%g"); dead != 1 {
		t.Errorf("%d dead letters", dead)
	}
}

func TestSpaceStaysSetAsideWithoutAScheduler(t *testing.T) {
	cases := map[string]bool{"closed scheduler": false, "reopened store": true}
	storetest.Each(t, cases, func(t *testing.T, reopen bool) {
		n := startOnSmallDisk(t, disktest.Tmpfs, workqueue.Options{})
		n.send(0, "a")
		must(t, n.Ack(ctx, n.expect(one, "a1")...))
		const jobs = 4000
		for range jobs {
			n.send(0, "b")
		}
		if reopen {
			must(t, n.store.Close())
			n.store = storetest.Create(t, n.store.Dir(), smallFiles)
		}
		must(t, n.scheduler.Close())
		n.produce("other")
		n.replay()
		mustDrain(t, n.Group, jobs)
	})
}

// A backlog does not lower DeleteAbove.
func TestBacklogTakesNoSpaceIfRetentionEvictsIt(t *testing.T) {
	n := startOnSmallDisk(t, disktest.Tmpfs, workqueue.Options{})
	must(t, n.store.SetRetention(warmlog.Retention{DeleteAbove: 85, Interval: time.Hour}))
	const jobs = 20_000 // half of the disk
	for range jobs {
		n.send(0, "a")
	}
	deleted, err := n.store.Retain(ctx)
	if len(deleted) > 0 || err != nil {
		t.Errorf("deleted: %v, error: %v", deleted, err)
	}
}

func TestBacklogOfManyGroupsTakesNoSpace(t *testing.T) {
	long.Slow(t)
	const megabytes = 1100 // the file system has about 1 GiB
	type limited struct {
		limits     warmlog.Retention
		minPercent int64
	}
	rows := map[string]limited{
		"no limits":    {minPercent: 95},
		"RefuseAbove":  {warmlog.Retention{RefuseAbove: 99}, 99},
		"MaxBytes":     {warmlog.Retention{MaxBytes: 1 << 30}, 95},
		"the defaults": {warmlog.RocketMQRetention(), 90},
	}
	storetest.Each(t, rows, func(t *testing.T, row limited) {
		disk := disktest.Ext4.New(t, megabytes)
		n := startIn(t, filepath.Join(disk, "store"), warmlog.Options{SegmentSize: 4 << 20}, workqueue.Options{})
		used, all, err := n.store.Disk()
		must(t, err)
		ballast := all*(row.minPercent-2)/100 - used
		disktest.Run(t, "fallocate", "-l", fmt.Sprint(ballast), filepath.Join(disk, "ballast"))
		for i := range 20 {
			n.another(fmt.Sprint("group ", i))
		}
		row.limits.KeepUnread, row.limits.Readers = true, n.Readers
		must(t, n.store.SetRetention(row.limits))
		untilRefused(t, func(int) error {
			_, err := n.store.Append(ctx, &message.Message{Topic: "jobs", Body: make([]byte, 1000)})
			return err
		})
		if used, all, _ = n.store.Disk(); (used*100+all-1)/all < row.minPercent {
			t.Errorf("producers are refused at %d of %d bytes", used, all)
		}
	})
}
