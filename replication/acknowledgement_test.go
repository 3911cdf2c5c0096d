package replication_test

import (
	"context"
	"errors"
	"math"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

// appendUntil appends to a queue until the result is the wanted one, and returns it.
func (e *end) appendUntil(wanted func(warmlog.Appended, error) bool) (warmlog.Appended, error) {
	e.t.Helper()
	type result struct {
		at  warmlog.Appended
		err error
	}
	r := waitfor.Spin(e.t, "the wanted result of an append", func() (result, bool) {
		at, err := e.store.Append(context.Background(), storetest.Message("acks", 0, 0, 1000))
		done := wanted(at, err)
		if !done {
			time.Sleep(100 * time.Microsecond) // a slave needs time to catch up
		}
		return result{at, err}, done
	})
	return r.at, r.err
}

func is(want error) func(warmlog.Appended, error) bool {
	return func(_ warmlog.Appended, err error) bool { return errors.Is(err, want) }
}

func heldBy(n int) func(warmlog.Appended, error) bool {
	return func(at warmlog.Appended, err error) bool { return err == nil && at.Replicas == n }
}

// An append waits for one slave. Without one that follows closely it fails, and nothing is written.
func TestAppendWaitsForSlave(t *testing.T) {
	bubble(t, func(t *testing.T) {
		few := is(replication.ErrTooFew)
		o := replication.Options{Acks: 1, AckTimeout: 100 * time.Millisecond, MaxBehind: 20_000}
		master := start(t, t.TempDir(), masterOptions(o))
		awaitReady(t, master)
		_, _ = master.appendUntil(few) // there is no slave

		p := newProxy(t, master.node.Address().String(), always(faults{}))
		slave := start(t, t.TempDir(), through(p, "slave"))
		_, _ = master.appendUntil(heldBy(1))

		slave.stop()
		_, _ = master.appendUntil(few)
		before := parts.Of(master.store).Ends().Written
		_, err := master.store.Append(context.Background(), storetest.Message("acks", 0, 0, 10))
		if err == nil || parts.Of(master.store).Ends().Written > before {
			t.Errorf("an append without a slave: %v", err)
		}

		// The connection is alive, but the log does not get through.
		slave = start(t, slave.dir, through(p, "slave"))
		_, _ = master.appendUntil(heldBy(1))
		slave.stop()
		p.lead(master.node.Address().String(), always(faults{down: at(5000, stall)}))
		start(t, slave.dir, through(p, "slave"))
		_, _ = master.appendUntil(few)

		p.lead(master.node.Address().String(), always(faults{}))
		p.closeAll()
		_, _ = master.appendUntil(heldBy(1))
	})
}

// With AckFlushed an append returns once the message is on the slave's disk.
func TestAckFlushedWaitsForDisk(t *testing.T) {
	t.Parallel()
	master := start(t, t.TempDir(), masterOptions(replication.Options{Acks: 1, AckFlushed: true}))
	awaitReady(t, master)
	slave := start(t, t.TempDir(), slaveOf(master, "slave"))
	at, _ := master.appendUntil(heldBy(1))
	if got := parts.Of(slave.store).Ends().Durable; got < at.PhysicalOffset+int64(at.Size) {
		t.Errorf("acknowledged up to %d, on the slave's disk up to %d", at.PhysicalOffset+int64(at.Size), got)
	}
}

// pulled returns the status of a pull at a slave.
func pulled(t testing.TB, s *warmlog.Store, off int64) (getmessage.Status, getmessage.Hint) {
	t.Helper()
	var b getmessage.Batch
	defer b.Release()
	must(t, s.Get(context.Background(), &getmessage.Request{Topic: "orders", Offset: off}, &b))
	return b.Status, b.Hint
}

// Consumers of a slave see the log up to the master's high watermark, although the slave has more. Pulls
// distinguish messages that are not visible yet, deleted ones, and visible ones.
func TestSlaveServesUpToHighWatermark(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	dir := t.TempDir()
	master := startOn(t, dir, retaining(t, dir), masterOptions(replication.Options{}))
	awaitReady(t, master)
	master.fill(0, 2100)
	_, err := master.store.Retain(ctx)
	must(t, err)
	must(t, master.store.Dispatch(ctx))
	min, end, err := master.store.QueueBounds(ctx, "orders", 0)
	must(t, err)
	slave := start(t, t.TempDir(), slaveOf(master, "slave"))
	caughtUp(t, slave, master)
	shown := parts.Of(master.store).Ends().Visible
	must(t, parts.Of(master.store).SetVisibleLimit(shown)) // as after a sync that does not end
	master.fill(2100, 30)
	caughtUp(t, slave, master)
	must(t, slave.store.Dispatch(ctx))
	if got := parts.Of(slave.store).Ends().Visible; got != shown {
		t.Errorf("the slave shows the log up to %d, its master up to %d", got, shown)
	}
	for _, row := range []struct {
		off    int64
		status getmessage.Status
		hint   getmessage.Hint
	}{
		{min - 1, getmessage.OffsetTooSmall, getmessage.AskMaster},
		{min, getmessage.Found, getmessage.NoHint},
		{end, getmessage.OffsetOverflowOne, getmessage.NotYet},
		{end + 5, getmessage.OffsetOverflowBadly, getmessage.NotYet},
	} {
		if status, hint := pulled(t, slave.store, row.off); status != row.status || hint != row.hint {
			t.Errorf("at %d: %v, %v; want %v, %v", row.off, status, hint, row.status, row.hint)
		}
	}
	req := &getmessage.Request{Topic: "orders", Offset: end}
	woken := make(chan getmessage.Woken, 1)
	slave.store.Register(req, time.Time{}, func(w getmessage.Woken) { woken <- w })
	must(t, parts.Of(master.store).SetVisibleLimit(math.MaxInt64))
	if w := waitfor.Receive(t, "the wake-up", woken); w.Cause != getmessage.Arrived {
		t.Errorf("a long poll at the slave ends with %v", w.Cause)
	}
	pull(t, slave.store, "orders", 0, end)
}

func TestAcknowledgedMessageIsVisible(t *testing.T) {
	t.Parallel()
	master := start(t, t.TempDir(), masterOptions(replication.Options{Acks: 1, AckTimeout: time.Hour}))
	start(t, t.TempDir(), slaveOf(master, "slave"))
	master.appendUntil(heldBy(1))
	time.AfterFunc(100*time.Millisecond, master.node.BlockWatermark())
	master.appendUntil(heldBy(1))
	if ends := parts.Of(master.store).Ends(); ends.Visible != ends.Written {
		t.Errorf("the log is acknowledged up to %d, and visible up to %d", ends.Written, ends.Visible)
	}
}

// syncGate counts the syncs of a store, and does not let them end before open is closed.
type syncGate struct {
	open  chan struct{}
	syncs atomic.Int64
}

func (*syncGate) Dispatched(int)              {}
func (*syncGate) Pulled(*getmessage.Batch)    {}
func (*syncGate) ColdRead(int, time.Duration) {}

func (g *syncGate) Synced(time.Duration) {
	g.syncs.Add(1)
	<-g.open
}

func TestFlushedSlaveSharesSyncsAndAcknowledgesOnlyThose(t *testing.T) {
	bubble(t, func(t *testing.T) {
		master := start(t, t.TempDir(), masterOptions(replication.Options{Acks: 1, AckTimeout: time.Second}))
		dir, o := t.TempDir(), storeOptions
		o.Durability = warmlog.Flushed
		slave := startOn(t, dir, openWith(t, dir, o), slaveOf(master, "slave"))
		_, _ = master.appendUntil(heldBy(1))

		gate := &syncGate{open: make(chan struct{})}
		slave.store.Observe(gate)
		for range 8 { // heartbeats pass meanwhile
			_, err := master.store.Append(t.Context(), storetest.Message("acks", 0, 0, 10))
			if !errors.Is(err, replication.ErrNotHeld) {
				t.Errorf("an append that the slave has not synced: %v", err)
			}
		}
		if has, want := slave.store.Stats().Written, master.store.Stats().Written; has != want {
			t.Errorf("during a sync, the slave has appended %d of %d bytes", has, want)
		}
		close(gate.open)
		_, _ = master.appendUntil(heldBy(1))
		if n := gate.syncs.Load(); n > 3 {
			t.Errorf("%d syncs", n)
		}
	})
}
