package queuescan_test

import (
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/corrupt"
	"github.com/warmlog/warmlog/internal/store/queuescan"
	"github.com/warmlog/warmlog/internal/store/segments"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

const (
	topic    = "orders"
	queues   = 16
	fileSize = 100 * consumequeue.EntrySize
)

// fixture is a store of about 3,000 messages. Its table is empty, so no queue has right entries.
type fixture struct {
	*storetest.Store
	*queuescan.Scans
	table consumequeue.Table
}

func newFixture(t *testing.T) *fixture {
	o := storetest.Options{SegmentSize: 64 << 10, QueueFileSize: fileSize}
	f := &fixture{Store: storetest.New(t, t.TempDir(), o)}
	f.Fill(topic, queues, 1<<20)
	f.Close()
	log, err := commitlog.Open(f.Paths.CommitLog(), commitlog.Options{})
	storetest.Must(t, err)
	t.Cleanup(func() { log.Close() })
	log.SetMax(f.Pos())
	f.Scans = queuescan.New(queuescan.Options{
		Records: segments.Reader{Log: log, Corrupt: &corrupt.List{}}, Queues: &f.table, Closed: &atomic.Bool{},
		EntryOf: func(v *message.View, pos int64) consumequeue.Entry { return consumequeue.EntryOf(v, pos) },
	})
	return f
}

// addFiles adds a queue with its intact files to the table.
func (f *fixture) addFiles(t *testing.T, id int32) {
	o := &consumequeue.Options{Dir: f.Paths.ConsumeQueue(), FileSize: fileSize}
	q := f.table.Ensure(topic, id, func() *consumequeue.Queue { return consumequeue.NewQueue(topic, id, o) })
	t.Cleanup(q.Close)
}

// find returns the physical offsets that a scan finds.
func (f *fixture) find(t *testing.T, id int32, from, to int64) (found []int64) {
	queue := consumequeue.Named{Topic: topic, ID: id}
	if err := f.Scan(t.Context(), queue, from, to, func(_ int64, e consumequeue.Entry) error {
		found = append(found, e.Offset)
		return nil
	}); err != nil {
		t.Error(err)
	}
	return found
}

// check compares a scan with the records that were written.
func (f *fixture) check(t *testing.T, id int32, from, to int64) {
	var want []int64
	for _, r := range f.Of(topic, id) {
		if r.Offset >= from && r.Offset < to {
			want = append(want, r.Offset)
		}
	}
	if got := f.find(t, id, from, to); !slices.Equal(got, want) {
		t.Errorf("queue %d from %d to %d: %s, want %s", id, from, to, storetest.Short(got), storetest.Short(want))
	}
}

// passes returns how often a function reads the size of the log.
func (f *fixture) passes(t *testing.T, use func()) float64 {
	return float64(storetest.Cost(t, use).Bytes) / float64(f.Pos())
}

func TestScansFindTheSameWhateverTheyRemember(t *testing.T) {
	for name, limit := range map[string][2]int{"all": {1e6, 1e6}, "omitting": {1, 1e6}, "evicting": {1, 300}} {
		t.Run(name, func(t *testing.T) {
			f, random := newFixture(t), rand.New(rand.NewPCG(1, 2))
			for id := range int32(queues / 2) {
				f.addFiles(t, id)
			}
			for n := range 300 {
				if n%30 == 0 {
					f.SetLimits(limit[0], limit[1])
				}
				first := random.IntN(len(f.All))
				from := f.All[first].Offset
				f.check(t, random.Int32N(queues), from, min(from+random.Int64N(200<<10), f.Pos()))
				if f.Size() > limit[1] {
					t.Fatalf("%d messages are in memory", f.Size())
				}
			}
		})
	}
}

func TestConcurrentScansShareOnePass(t *testing.T) {
	f := newFixture(t)
	passes := f.passes(t, func() {
		var all sync.WaitGroup
		for n := range int32(64) {
			all.Go(func() { f.check(t, n%queues, f.All[n].Offset, f.Pos()) })
		}
		all.Wait()
	})
	if passes > 1.2 {
		t.Errorf("%.1f passes", passes)
	}
}

// The memory depends on the lost entries, and not on the length of the log.
func TestIntactQueuesLeaveRoomForTheOthers(t *testing.T) {
	f := newFixture(t)
	const lost = 2
	for id := int32(lost); id < queues; id++ {
		f.addFiles(t, id)
	}
	f.SetLimits(1, len(f.All)/4)
	f.check(t, 0, 0, f.Pos())
	if passes := f.passes(t, func() { f.check(t, 1, 0, f.Pos()) }); passes > 0.01 {
		t.Errorf("%.1f passes for the second queue", passes)
	}
}

func TestScansReadAgainAfterAChangeOrAPause(t *testing.T) {
	for name, forget := range map[string]func(*fixture, storetest.Record){
		"Forget": func(f *fixture, _ storetest.Record) { f.Forget() },
		"Sweep":  func(f *fixture, _ storetest.Record) { f.Idle(); f.Sweep() },
		"Refute": func(f *fixture, r storetest.Record) {
			e := consumequeue.Entry{Offset: r.Offset, Size: r.Size}
			f.Refute(consumequeue.Named{Topic: topic, ID: r.QueueID}, r.QueueOffset, e)
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			r := f.Of(topic, 1)[5]
			f.check(t, 0, 0, f.Pos())
			path, at := f.Segment(r.Offset)
			storetest.Flip(t, path, at+5, 3)
			f.Sweep()
			wrong := consumequeue.Entry{Offset: 7, Size: r.Size}
			f.Refute(consumequeue.Named{Topic: topic, ID: 1}, r.QueueOffset, wrong)
			f.check(t, 1, 0, f.Pos())
			forget(f, r)
			if slices.Contains(f.find(t, 1, 0, f.Pos()), r.Offset) {
				t.Error("the scan has found a corrupt record")
			}
		})
	}
}
