package crash_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/buckettest"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
)

// outage is a store on a small disk, whose bucket can fail.
type outage struct {
	*warmlog.Store
	t       *testing.T
	bucket  *buckettest.Bucket
	options warmlog.Options
}

const outageBody = 20_000

func newOutage(t *testing.T) *outage {
	o := &outage{t: t, bucket: buckettest.New(t)}
	o.options = warmlog.Options{
		SegmentSize: 1 << 20, NoIndex: true, Archive: warmlog.Archive{Bucket: o.bucket}, LockWait: time.Minute,
		Retention: warmlog.Retention{MaxBytes: 2 << 20, Interval: 100 * time.Millisecond},
	}
	return o
}

func (o *outage) open(disk string) {
	o.Store = storetest.Create(o.t, filepath.Join(disk, "store"), o.options)
}

func (o *outage) reopen() {
	must(o.t, o.Close())
	o.open(filepath.Dir(o.Dir()))
}

// add appends messages to a topic, and waits while they are refused.
func (o *outage) add(topic string, n int) {
	o.t.Helper()
	for range n {
		waitfor.State(o.t, "an append", func() (string, bool) {
			if err := o.tryAdd(topic, outageBody); err != nil {
				return fmt.Sprint(err, o.Stats().Conditions), false
			}
			return "", true
		})
	}
}

func (o *outage) tryAdd(topic string, size int) error {
	_, err := o.Append(o.t.Context(), storetest.Message(topic, 0, 0, size))
	return err
}

// read returns the number of messages that a reader of a topic gets, and of those that it is told to have lost.
func (o *outage) read(topic string) (got, lost int64) {
	o.t.Helper()
	end, _ := o.QueueEnd(o.t.Context(), topic, 0)
	var b getmessage.Batch
	defer b.Release()
	for r := (getmessage.Request{Topic: topic}); r.Offset < end; r.Offset = b.NextOffset {
		waitfor.Call(o.t, "a pull", func(ctx context.Context) error { return o.Pull(ctx, &r, &b) })
		got, lost = got+int64(len(b.Records())), lost+b.Lost
	}
	if got+lost != end {
		o.t.Errorf("%s has %d messages, but a reader gets %d and loses %d", topic, end, got, lost)
	}
	return got, lost
}

// recovers ends the outage, and checks that more messages than the disk holds arrive after all earlier ones.
func (o *outage) recovers() {
	o.t.Helper()
	if st := o.Stats(); st.Min > 0 || st.Written < 4<<20 {
		o.t.Fatalf("the log is full from %d to %d", st.Min, st.Written)
	}
	o.bucket.Set(nil)
	o.add("orders", 600)
	if _, lost := o.read("orders"); lost > 0 {
		o.t.Errorf("%d messages are lost", lost)
	}
}

func TestFullDiskRecoversOnceTheBucketIsBack(t *testing.T) {
	long.Test(t)
	t.Parallel()
	type row struct {
		kind                   disktest.Kind
		isNew, crams, byLevels bool
	}
	storetest.Each(t, map[string]row{
		"ext4":                     {kind: disktest.Ext4},
		"levels":                   {kind: disktest.Tmpfs, byLevels: true},
		"restart":                  {kind: disktest.Tmpfs, crams: true},
		"restart without a record": {kind: disktest.Tmpfs, crams: true, isNew: true},
	}, func(t *testing.T, r row) {
		o, disk := newOutage(t), r.kind.New(t, 12)
		if limits := &o.options.Retention; r.byLevels {
			limits.MaxBytes, limits.DeleteAbove, limits.RefuseAbove = 0, 50, 70
		}
		if r.isNew {
			o.bucket.Set(buckettest.Down)
		}
		if o.open(disk); !r.isNew {
			waitfor.Call(t, "the first record", o.FlushArchive)
		}
		o.bucket.Set(buckettest.Down)
		for _, size := range []int{outageBody, 1} {
			var err error
			for err == nil {
				err = o.tryAdd("orders", size)
			}
			if !errors.Is(err, warmlog.ErrNoSpace) {
				t.Fatal(err)
			}
		}
		if r.crams {
			storetest.FillDisk(t, o.Store, disk)
			o.reopen()
		}
		o.recovers()
	})
}

func TestFullSlaveRecoversOnceTheBucketIsBack(t *testing.T) {
	long.Test(t)
	t.Parallel()
	type row struct{ isNew, byLevels bool }
	storetest.Each(t, map[string]row{
		"bytes": {}, "levels": {byLevels: true}, "without a record": {isNew: true},
	}, func(t *testing.T, r row) {
		o := newOutage(t)
		if limits := &o.options.Retention; r.byLevels {
			limits.MaxBytes, limits.DeleteAbove, limits.RefuseAbove = 0, 50, 80
		}
		if r.isNew {
			o.bucket.Set(buckettest.Down)
		}
		start := func(megabytes int64, ro replication.Options) *node.Node {
			options := node.Options{Store: o.options, Replication: ro, ClientAddress: ro.Name}
			n, err := node.Open(t.Context(), filepath.Join(disktest.Tmpfs.New(t, megabytes), "store"), options)
			must(t, err)
			t.Cleanup(func() { must(t, n.Close()) })
			return n
		}
		master := start(18, replication.Options{Name: "a", Listen: testport.Address(t), Acks: 1})
		address := master.Replication().Address().String()
		slave := start(10, replication.Options{Name: "b", Master: replication.At(address)})
		o.Store = master.Store()
		if o.add("orders", 1); !r.isNew {
			waitfor.Call(t, "the first record", o.FlushArchive)
		}
		o.bucket.Set(buckettest.Down)
		waitfor.True(t, "the refusal", func() bool {
			for o.tryAdd("orders", outageBody) == nil {
			}
			return errors.Is(parts.Of(o.Store).ReplicasRefusal(), parts.ErrFullSlave)
		})
		o.recovers()
		o.Store = slave.Store()
		if _, lost := o.read("orders"); lost > 0 {
			t.Errorf("the slave lacks %d messages", lost)
		}
	})
}

func TestDeleteUnarchivedReportsItsLossAndKeepsRemovals(t *testing.T) {
	long.Test(t)
	t.Parallel()
	storetest.Each(t, map[string]bool{"levels": false, "full disk and restart": true}, func(t *testing.T, isFull bool) {
		o := newOutage(t)
		var expired atomic.Int64
		o.options.Archive.DeleteUnarchived = true
		o.options.Events.Expired = func(e warmlog.Expired) { expired.Add(e.Bytes) }
		if !isFull {
			o.options.Retention.DeleteAbove = 50
		}
		o.open(disktest.Tmpfs.New(t, 10))
		for _, topic := range []string{"orders", "trimmed", "deleted", "renewed", "orders"} {
			o.add(topic, 40)
			waitfor.Call(t, "the upload", o.FlushArchive) // the fourth topic takes the disk above its level
		}
		o.bucket.Set(buckettest.Down)
		must(t, o.Trim(t.Context(), "trimmed", 0, 10))
		must(t, errors.Join(o.DeleteTopic(t.Context(), "deleted"), o.DeleteTopic(t.Context(), "renewed")))
		o.add("renewed", 5)
		o.add("orders", 700)
		isReported := func() {
			t.Helper()
			waitfor.State(t, "the report", func() (string, bool) {
				st := o.Stats()
				isLoss := func(c warmlog.Condition) bool { return c.Name == warmlog.ArchiveIncomplete }
				return fmt.Sprint(st.Archive, st.Conditions), slices.ContainsFunc(st.Conditions, isLoss) &&
					st.Archive.LostBytes > 0 && expired.Load() >= st.Archive.LostBytes
			})
		}
		if isReported(); isFull {
			o.reopen()
		}
		hasRemovals := func(when string) {
			for topic, want := range map[string]int64{"trimmed": 30, "deleted": 0, "renewed": 0} {
				if got, _ := o.read(topic); got != want {
					t.Errorf("%s, a reader of %s gets %d messages, want %d", when, topic, got, want)
				}
			}
			if got, lost := o.read("orders"); got <= 80 || lost == 0 {
				t.Errorf("%s, a reader gets %d messages and loses %d", when, got, lost)
			}
		}
		o.bucket.Set(func(_ context.Context, m buckettest.Method, _ string) error {
			if m == buckettest.Put {
				return buckettest.ErrDown
			}
			return nil
		})
		hasRemovals("before the upload")
		o.bucket.Set(nil)
		o.add("orders", 150)
		waitfor.Call(t, "the upload", o.FlushArchive)
		isReported()
		o.reopen()
		hasRemovals("after the upload")
	})
}
