package workqueue_test

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/node/workqueue"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication"
)

// begin leaves a leased message a, an acknowledged one, and a message c that is due in a minute.
func (n *node) begin() workqueue.Lease {
	n.send(0, "a", "b")
	leases := n.expect(workqueue.Request{}, "a1b1")
	_, err := n.scheduler.At(ctx, &message.Message{Topic: "jobs", Body: []byte("c")}, n.store.Now().Add(time.Minute))
	must(n.t, errors.Join(err, n.Ack(ctx, leases[1])))
	return leases[0]
}

func (n *node) passMinute() {
	n.seconds.Add(60)
	n.scheduler.Wake()
}

// fill appends messages of another topic, and stops at the first error.
func (n *node) fill(count, size int) (err error) {
	for ; count > 0 && err == nil; count-- {
		_, err = n.store.Append(ctx, &message.Message{Topic: "filler", Body: make([]byte, size)})
	}
	return errors.Join(err, n.store.Dispatch(ctx))
}

// expire deletes at least the first segment.
func (n *node) expire() {
	n.t.Helper()
	must(n.t, n.store.SetRetention(warmlog.Retention{MaxBytes: 1}))
	if _, err := n.store.Retain(ctx); n.store.Stats().Min == 0 {
		n.t.Fatalf("nothing is deleted: %v, %v", err, n.store.Health())
	}
	must(n.t, n.store.SetRetention(warmlog.Retention{Interval: time.Hour}))
}

// Producers and workers use up the disk while the journal needs the first segment.
func TestRetentionFreesFullDisk(t *testing.T) {
	t.Parallel()
	for _, d := range []warmlog.Durability{warmlog.Written, warmlog.Flushed} {
		disk := disktest.New(t, 32)
		store := warmlog.Options{Durability: d, SegmentSize: 1 << 20}
		n := startIn(t, filepath.Join(disk, "store"), store, workqueue.Options{})
		lease := n.begin()
		must(t, errors.Join(n.fill(20, 60<<10), n.store.Checkpoint(ctx)))
		filler := disktest.Fill(t, disk)
		for size := 64 << 10; size > 0; size /= 8 {
			is(t, n.fill(1<<20, size), warmlog.ErrNoSpace)
		}
		waitfor.Spin(t, "a refused extension", func() (string, bool) {
			_, err := n.Extend(ctx, lease, time.Second)
			return "extended", err != nil
		})
		n.expire()
		disktest.Free(t, filler)
		n.replay()
		n.passMinute()
		n.expect(one, "c1")
	}
}

func TestCorruptMessagesAreReportedAndSkipped(t *testing.T) {
	bubble.Each(t, map[string]int64{"magic": 4, "queue offset": 27}, func(t *testing.T, at int64) {
		for _, leased := range []bool{false, true} {
			n := start(t, warmlog.Options{}, workqueue.Options{})
			n.send(0, "a")
			second := n.store.Stats().Written
			n.send(0, "b", "c")
			if must(t, n.store.Dispatch(ctx)); leased {
				n.expect(workqueue.Request{}, "a1b1c1")
			}
			storetest.Flip(t, n.store.Segments()[0].File, second+at, 4)
			n.passMinute()
			got, corrupt := "", 0
			storetest.Await(t, "the last message", func() bool {
				var b workqueue.Batch
				defer b.Release()
				must(t, n.Take(0, &b))
				for _, v := range b.Records() {
					got += string(v.Body())
				}
				corrupt += len(b.Corrupt)
				must(t, n.Ack(ctx, b.Leases...))
				return strings.HasSuffix(got, "c")
			})
			if lags, _ := n.Lags(ctx); got != "ac" || corrupt != 1 || lags[0].Messages() != 0 {
				t.Errorf("leased %v: took %q, %d corrupt, lags %v", leased, got, corrupt, lags)
			}
		}
	})
}

// A slave that joins after all messages of a queue have expired numbers that queue from 0 again.
func TestPromotedSlaveContinues(t *testing.T) {
	bubble.Each(t, map[string]bool{"whole log": false, "expired queue": true}, func(t *testing.T, expired bool) {
		join := func(o replication.Options) (*node, *replication.Node) {
			n := start(t, warmlog.Options{Role: getmessage.Slave}, workqueue.Options{})
			bubble.Connect(t, &o)
			r, err := replication.Start(n.store, o)
			must(t, err)
			t.Cleanup(func() { _ = r.Close() })
			return n, r
		}
		master, leader := join(replication.Options{Name: "master"})
		waitfor.Call(t, "a ready master", leader.Ready)
		lease := master.begin()
		if expired {
			must(t, master.fill(3, 40<<10))
			master.expire()
		}
		slave, follower := join(replication.Options{Name: "slave", Master: replication.At(leader.Address().String())})
		waitfor.Equal(t, "the lag of the slave", 0, func() int64 {
			return master.store.Stats().Written - slave.store.Stats().Visible
		})
		is(t, slave.Ack(ctx, lease), warmlog.ErrRole)
		must(t, errors.Join(leader.Close(), slave.scheduler.Close(), follower.Promote(ctx, true)))
		slave.send(0, "x", "y", "z")
		slave.replay()
		must(t, slave.Ack(ctx, slave.expect(workqueue.Request{}, "x1y1z1")...))
		slave.replay()
		if slave.passMinute(); !expired {
			slave.expect(one, "a2")
		}
		slave.expect(workqueue.Request{}, "c1")
	})
}

// interrupting is a context that calls a function whenever it is checked.
type interrupting struct {
	context.Context
	f func()
}

func (c interrupting) Err() error { c.f(); return nil }

// The store changes while a snapshot copies its queues or its log.
func TestSnapshotKeepsWaitingMessages(t *testing.T) {
	storetest.Each(t, map[string]func(*node, int64){
		"retention": func(n *node, _ int64) { n.expire() },
		"truncation": func(n *node, at int64) {
			must(n.t, errors.Join(n.store.SetRole(ctx, getmessage.Slave), parts.Of(n.store).Truncate(ctx, at),
				n.store.SetRole(ctx, getmessage.Master), n.fill(9, 20<<10)))
		},
	}, func(t *testing.T, change func(*node, int64)) {
		for _, part := range []string{"consumequeue", "commitlog"} {
			n, to := start(t, warmlog.Options{}, workqueue.Options{}), filepath.Join(t.TempDir(), "copy")
			n.begin()
			at := n.store.Stats().Written
			must(t, errors.Join(n.fill(3, 40<<10), n.store.Checkpoint(ctx)))
			var changed atomic.Bool
			must(t, n.store.Snapshot(interrupting{ctx, func() {
				if begun, _ := filepath.Glob(to + ".partial/new/" + part); len(begun) > 0 && !changed.Swap(true) {
					change(n, at)
				}
			}}, to))
			restored := startIn(t, to, warmlog.Options{}, workqueue.Options{})
			storetest.Sound(t, restored.store)
			restored.passMinute()
			if got := bodies(t, restored.store, "jobs"); !changed.Load() || !slices.Contains(got, "c") {
				t.Errorf("%s: changed %v, messages %q", part, changed.Load(), got)
			}
		}
	})
}

func TestRetentionFreesFullDiskAfterRestart(t *testing.T) {
	disk, o := disktest.New(t, 32), warmlog.Options{SegmentSize: 1 << 20, LockWait: time.Minute}
	n := startIn(t, filepath.Join(disk, "store"), o, workqueue.Options{})
	n.begin()
	must(t, errors.Join(n.fill(20, 60<<10), n.store.Checkpoint(ctx)))
	for range 2 {
		for size := 64 << 10; size > 0; size /= 8 {
			is(t, n.fill(1<<20, size), warmlog.ErrNoSpace)
		}
		_ = n.store.Close() // its checkpoint may find no space
		n = startIn(t, n.store.Dir(), o, workqueue.Options{})
		n.scheduler.Wake()
	}
	n.expire()
}
