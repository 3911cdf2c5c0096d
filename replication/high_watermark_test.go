package replication_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

// A slave is killed again and again while its log is ahead of the master's high watermark. Opened without a
// master, its consumers see all that they saw before, and nothing that the master has never shown.
func TestHighWatermarkAfterKill(t *testing.T) {
	t.Parallel() // it mostly waits
	rng := storetest.Chance(t)
	master := start(t, t.TempDir(), masterOptions(replication.Options{}))
	awaitReady(t, master)
	must(t, parts.Of(master.store).SetVisibleLimit(0))
	ctx, cancel := context.WithCancel(context.Background())
	var work sync.WaitGroup
	defer work.Wait()
	defer cancel()
	work.Go(func() { // as if slow slaves had to acknowledge each message
		var ends []int64
		for off := int64(0); ctx.Err() == nil; off++ {
			r, err := master.store.Append(context.Background(), storetest.Message("orders", 0, off, int(off*37%900)))
			if err != nil {
				t.Error(err)
				return
			}
			if ends = append(ends, r.PhysicalOffset+int64(r.Size)); off >= 20 {
				if err := parts.Of(master.store).SetVisibleLimit(ends[off-20]); err != nil {
					t.Error(err)
				}
				// A slave that is far behind would show its whole log.
				near := func(o replication.Other) bool { return o.Written >= ends[off-10] }
				for ctx.Err() == nil && !slices.ContainsFunc(master.node.Others(nil), near) {
					time.Sleep(time.Millisecond)
				}
			}
			time.Sleep(100 * time.Microsecond) // leaves the machine time for the other nodes
		}
	})
	address := filepath.Join(t.TempDir(), "address")
	must(t, os.WriteFile(address, []byte(master.node.Address().String()), 0o644))
	var j journal
	dir, more := t.TempDir(), 0
	for range kills(8) {
		slave := j.run(t, part{Dir: dir, Name: "slave", Master: address, Sees: true})
		slave.say("", "S")
		before := slave.seen.Load()
		waitfor.True(t, "a new high watermark at the slave", func() bool { return slave.seen.Load() != before })
		time.Sleep(time.Duration(rng.IntN(50)) * time.Millisecond)
		slave.kill()
		seen := slave.seen.Load()
		s := open(t, dir)
		ends, shown := parts.Of(s).Ends(), parts.Of(master.store).Ends().Visible
		if ends.Visible < seen || ends.Visible > shown {
			t.Errorf("it shows the log up to %d; before up to %d, its master up to %d", ends.Visible, seen, shown)
		}
		if ends.Written > ends.Visible {
			more++
		}
		must(t, s.Close())
	}
	if more == 0 {
		t.Error("the slave never had more than it showed: the test shows nothing")
	}
	t.Logf("it had more %d times", more)
}

// A slave that restarts without its master shows its whole log if the master had shown it. This also holds
// after it has followed a master with RocketMQ's protocol, and another one before.
func TestRestartedSlaveShowsWholeLog(t *testing.T) {
	t.Parallel()
	master := start(t, t.TempDir(), masterOptions(replication.Options{}))
	awaitReady(t, master)
	dir := t.TempDir()
	for _, o := range []replication.Options{slaveOf(master, "slave"), rocketmqSlaveOf(master, "slave")} {
		slave := start(t, dir, o)
		master.fill(0, 100)
		end := parts.Of(master.store).Ends().Written
		storetest.AwaitEnds(t, slave.store, "the high watermark", func(e commitlog.Ends) bool {
			return e.Visible == end
		})
		slave.stop()
		slave.store = open(t, dir)
		if got := parts.Of(slave.store).Ends().Visible; got != end {
			t.Errorf("%v: it shows the log up to %d of %d", o.Protocol, got, end)
		}
		must(t, slave.store.Close())
	}
}
