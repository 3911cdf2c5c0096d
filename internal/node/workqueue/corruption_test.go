package workqueue_test

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/node/workqueue"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/repair"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// journalRecords returns the physical offsets of the valid records of the journal.
func (n *node) journalRecords() (all []int64) {
	for v, err := range n.store.Messages(ctx, warmlog.JournalTopic, 0, 0) {
		if err == nil {
			all = append(all, v.PhysicalOffset())
		}
	}
	return all
}

// corrupt changes a bit in the body of a record.
func (n *node) corrupt(at int64) {
	in := at % n.store.SegmentSize()
	storetest.Flip(n.t, filepath.Join(n.store.Dir(), "commitlog", fmt.Sprintf("%020d", at-in)), in+100, 0)
}

// drainJobs acknowledges all messages, and returns their bodies.
func (n *node) drainJobs() map[string]bool {
	n.seconds.Add(60)
	got := map[string]bool{}
	var b workqueue.Batch
	defer b.Release()
	for {
		must(n.t, n.Take(0, &b))
		if len(b.Leases) == 0 {
			return got
		}
		for _, v := range b.Records() {
			got[string(v.Body())] = true
		}
		must(n.t, n.Ack(ctx, b.Leases...))
	}
}

func TestCorruptLeaseRecordRepeatsOnlyItsJobs(t *testing.T) {
	n := start(t, warmlog.Options{}, workqueue.Options{})
	n.send(0, "a", "b", "c", "d", "e", "f")
	must(t, n.Ack(ctx, n.expect(workqueue.Request{Max: 1}, "a1")...))
	n.expect(workqueue.Request{Max: 2}, "b1c1")
	must(t, n.Ack(ctx, n.expect(workqueue.Request{Max: 2}, "d1e1")...))
	n.send(1, "x", "y")
	n.expect(workqueue.Request{QueueID: 1, Max: 1}, "x1")
	n.corrupt(n.journalRecords()[2])
	for range 2 {
		n.replay()
		if count, oldest, err := n.Backlog(ctx, "jobs", 0); count != 3 || oldest != 1 || err != nil {
			t.Fatalf("backlog of %d from %d: %v", count, oldest, err)
		}
	}
	if err := n.store.Health(); err == nil || !strings.Contains(err.Error(), "(1 in all)") {
		t.Errorf("want one report: %v", err)
	}
	n.expect(workqueue.Request{}, "b1c1")
	n.expect(workqueue.Request{}, "f1")
	n.expect(workqueue.Request{QueueID: 1}, "y1")
}

// workAtRandom leases, acknowledges and completes jobs at random, and deletes the finished ones from open.
func (n *node) workAtRandom(random *rand.Rand, open map[string]bool, steps int) {
	var b workqueue.Batch
	defer b.Release()
	for range steps {
		queue := random.Int32N(2)
		must(n.t, n.TakeFrom(ctx, workqueue.Request{Topic: "jobs", QueueID: queue, Max: 1 + random.IntN(3)}, &b))
		for i, l := range b.Leases {
			var err error
			switch random.IntN(4) {
			case 0:
				err = n.Ack(ctx, l)
			case 1:
				err = n.Forward(ctx, l, &message.Message{Topic: "next"})
			default:
				continue
			}
			must(n.t, err)
			delete(open, string(b.Records()[i].Body()))
		}
		n.seconds.Add(random.Int64N(3))
	}
}

func TestNoCorruptRecordsLoseAJob(t *testing.T) {
	t.Parallel()
	for seed := range uint64(24) {
		random := rand.New(rand.NewPCG(seed, 0))
		o := warmlog.Options{NoIndex: true, Retention: warmlog.Retention{MaxBytes: 384 << 10}}
		n := start(t, o, workqueue.Options{})
		fill := func() {
			for range 14 {
				_, err := n.store.Append(ctx, &message.Message{Topic: "filler", Body: make([]byte, 15<<10)})
				must(t, err)
			}
			must(t, n.store.Dispatch(ctx))
			_, err := n.store.Retain(ctx)
			must(t, err)
		}
		open := map[string]bool{}
		for job := range 40 {
			n.send(int32(job%2), strconv.Itoa(job))
			open[strconv.Itoa(job)] = true
		}
		for range 2 {
			n.workAtRandom(random, open, 6)
			if seed%2 == 0 && n.store.Stats().Written < 128<<10 {
				fill() // causes a snapshot
			}
			n.workAtRandom(random, open, 4)
			all := n.journalRecords()
			first := random.IntN(len(all))
			for _, at := range all[first:min(len(all), first+1+random.IntN(3))] {
				n.corrupt(at)
			}
			n.replay()
		}
		got := n.drainJobs()
		for job := range open {
			if !got[job] {
				t.Fatalf("seed %d: job %s is lost", seed, job)
			}
		}
		must(t, n.store.Close())
	}
}

func TestCorruptSnapshotWithoutEarlierRecordsLosesNoJob(t *testing.T) {
	for record, count := 0, 1; record < count; record++ {
		n := start(t, warmlog.Options{Retention: warmlog.Retention{MaxBytes: 192 << 10}}, workqueue.Options{})
		n.send(0, "old")
		must(t, n.Ack(ctx, n.expect(workqueue.Request{}, "old1")...))
		for i := range 18 {
			if i == 9 {
				n.send(0, "a", "b")
				n.expect(workqueue.Request{}, "a1b1")
			}
			_, err := n.store.Append(ctx, &message.Message{Topic: "filler", Body: make([]byte, 15<<10)})
			must(t, err)
		}
		must(t, n.store.Dispatch(ctx))
		_, err := n.store.Retain(ctx)
		must(t, err)
		n.send(0, "c")
		must(t, n.Ack(ctx, n.expect(workqueue.Request{}, "c1")...))
		all := n.journalRecords()
		count = len(all)
		n.corrupt(all[record])
		n.replay()
		if got := n.drainJobs(); !got["a"] || !got["b"] || n.store.Stats().Min == 0 {
			t.Errorf("record %d: took %v from a log that begins at %d", record, got, n.store.Stats().Min)
		}
	}
}

func TestLeasesAfterCorruptSeekAreRepeated(t *testing.T) {
	n := start(t, warmlog.Options{}, workqueue.Options{})
	n.send(0, "a", "b", "c")
	must(t, n.Ack(ctx, n.expect(workqueue.Request{}, "a1b1c1")...))
	must(t, n.Seek(ctx, "jobs", 0, workqueue.First))
	n.expect(workqueue.Request{Max: 1}, "a1")
	must(t, n.Ack(ctx, n.expect(workqueue.Request{Max: 1}, "b1")...))
	for _, at := range n.journalRecords()[2:4] {
		n.corrupt(at)
	}
	n.replay()
	n.expect(workqueue.Request{}, "a1")
	n.expect(workqueue.Request{}, "c1")
}

func TestDeadLetterIgnoresLowerMaxBody(t *testing.T) {
	o := workqueue.Options{Backoff: []time.Duration{0}}
	n := start(t, warmlog.Options{}, o)
	body := strings.Repeat("x", 200)
	n.send(0, body)
	must(t, n.store.Close())
	n = startIn(t, n.store.Dir(), warmlog.Options{MaxBody: 10}, o)
	for _, want := range []string{body + "1", body + "2", ""} {
		n.expect(workqueue.Request{}, want)
		n.seconds.Add(60)
	}
	var letters []string
	for v, err := range n.store.Messages(ctx, "%DLQ%g", 0, 0) {
		must(t, err)
		letters = append(letters, string(v.Body()))
	}
	if len(letters) != 1 || letters[0] != body {
		t.Errorf("dead letters: %q", letters)
	}
}

// The replica never answers. The calls wait behind the one that has met the corrupt record.
func TestCallsWaitOnceForTheRepairOfARecord(t *testing.T) {
	bubble.Each(t, map[string]func(*node){
		"of the journal": func(n *node) {
			n.corrupt(n.journalRecords()[0])
			n.replay()
		},
		"of a timer": func(n *node) {
			timer := &message.Message{Topic: "later", Body: make([]byte, 100)}
			_, stored, err := n.scheduler.Append(ctx, timer, n.store.Now().Add(time.Second))
			must(n.t, err)
			synctest.Wait()
			n.corrupt(stored.PhysicalOffset)
			n.seconds.Add(1)
			go n.scheduler.Wake()
		},
	}, func(t *testing.T, meetCorruption func(*node)) {
		n := start(t, warmlog.Options{}, workqueue.Options{})
		defer parts.Of(n.store).Repair.Connect("silent")()
		n.send(0, "a")
		must(t, n.Ack(ctx, n.expect(one, "a1")...))
		meetCorruption(n)
		synctest.Wait()
		began := time.Now()
		for range 2 {
			must(t, n.Sync(ctx))
			if took := time.Since(began); took != repair.MaxWait {
				t.Errorf("the call returns after %v", took)
			}
		}
	})
}
