package replication_test

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

// An empty slave gets the whole log, although its connection breaks after 30 %, at the end of a segment, or
// while the master deletes its oldest segments.
func TestFullCopyWithInterruptions(t *testing.T) {
	t.Parallel()
	const messages = 2000 // 16 segments
	for _, row := range []struct {
		name string
		plan func(master *end, all int64) func(int) faults
	}{
		{"at 30 percent", func(_ *end, all int64) func(int) faults { return once(faults{down: at(all*3/10, cut)}) }},
		{"where a segment ends", func(*end, int64) func(int) faults {
			return func(n int) faults { // heads of frames are not counted
				return faults{down: at(segmentSize+int64(n)*100+300, cut)}
			}
		}},
		{"while the oldest are deleted", func(master *end, all int64) func(int) faults {
			var retain sync.Once
			return always(faults{down: func(gone int64, b []byte) (int, event) {
				if gone > all/5 {
					retain.Do(func() {
						_, err := master.store.Retain(context.Background())
						must(t, err)
					})
				}
				return min(len(b), 10_000), goOn
			}})
		}},
	} {
		t.Run(row.name, inBubble(func(t *testing.T) {
			dir := t.TempDir()
			master := startOn(t, dir, retaining(t, dir), masterOptions(replication.Options{Rate: 8 << 20}))
			awaitReady(t, master)
			master.fill(0, messages)
			p := newProxy(t, master.node.Address().String(), row.plan(master, parts.Of(master.store).Ends().Written))
			slave := start(t, t.TempDir(), through(p, "slave"))
			caughtUp(t, slave, master)
			master.fill(messages, 10) // new records follow in the same stream
			caughtUp(t, slave, master)
			sameMessages(t, slave, master)
			ends := parts.Of(master.store).Ends()
			slave.stop()
			sameLogs(t, master.dir, slave.dir, ends.Min, ends.Written)
		}))
	}
}

// sameMessages compares the bounds of all queues from the beginning of the shorter log on, and checks that
// the slave has each message.
func sameMessages(t testing.TB, slave, master *end) {
	t.Helper()
	ctx := context.Background()
	must(t, slave.store.Dispatch(ctx))
	must(t, master.store.Dispatch(ctx))
	if a, b := parts.Of(slave.store).Ends().Min, parts.Of(master.store).Ends().Min; a > b {
		t.Errorf("the slave's log begins at %d, the master's at %d", a, b)
	}
	for _, q := range master.store.Queues() {
		from, to, err := master.store.QueueBounds(ctx, q.Topic, q.ID)
		must(t, err)
		min, max, err := slave.store.QueueBounds(ctx, q.Topic, q.ID)
		must(t, err)
		if max != to || min > from {
			t.Errorf("%s/%d: %d to %d, the master has %d to %d", q.Topic, q.ID, min, max, from, to)
		}
		for off := from; off < to; off++ {
			pull(t, slave.store, q.Topic, q.ID, off)
		}
	}
}

// pull gets a message that must exist.
func pull(t testing.TB, s *warmlog.Store, topic string, id int32, off int64) {
	t.Helper()
	var b getmessage.Batch
	defer b.Release()
	must(t, s.Get(context.Background(), &getmessage.Request{Topic: topic, QueueID: id, Offset: off, MaxMessages: 1}, &b))
	if b.Status != getmessage.Found {
		t.Errorf("%s/%d at %d: %v", topic, id, off, b.Status)
		return
	}
	for _, v := range b.Records() {
		must(t, storetest.Check(&v, topic, id, off))
	}
}

// awaitRetention waits until two nodes have deleted the same segments. Each deletes those of a deleted topic in its own
// time, and a master only once it knows that the slave does not need them.
func awaitRetention(t testing.TB, slave, master *end) {
	t.Helper()
	waitfor.State(t, "the same beginning of both logs", func() (string, bool) {
		for _, e := range []*end{master, slave} {
			_, err := e.store.Retain(t.Context())
			must(t, err)
		}
		a, b := parts.Of(slave.store).Ends().Min, parts.Of(master.store).Ends().Min
		return fmt.Sprintf("the slave's at %d, the master's at %d", a, b), a == b && a > 0
	})
}

// A topic is deleted and created again, while its slave follows or is down. Both nodes then have the same
// queues, also after a restart and after the queues were rebuilt from the log.
func TestRecreatedTopicIsReplicated(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	for _, away := range []bool{false, true} {
		t.Run(fmt.Sprint("away ", away), inBubble(func(t *testing.T) {
			master := start(t, t.TempDir(), masterOptions(replication.Options{}))
			awaitReady(t, master)
			master.fill(0, 900)
			slave := start(t, t.TempDir(), slaveOf(master, "slave"))
			caughtUp(t, slave, master)
			if away {
				slave.stop()
			}
			must(t, master.store.DeleteTopic(ctx, "orders"))
			master.fill(0, 30)
			if away {
				slave = start(t, slave.dir, slaveOf(master, "slave"))
			}
			for _, what := range []string{"live", "reopened", "made from the log"} {
				caughtUp(t, slave, master)
				awaitRetention(t, slave, master)
				sameMessages(t, slave, master)
				for _, e := range []*end{master, slave} {
					if _, max, err := e.store.QueueBounds(ctx, "orders", 0); err != nil || max != 10 {
						t.Errorf("%s: queue 0 of %s ends at %d: %v", what, e.dir, max, err)
					}
				}
				slave.stop()
				master.stop()
				if what == "reopened" {
					withoutQueues(t, master.dir)
					withoutQueues(t, slave.dir)
				}
				master = start(t, master.dir, masterOptions(replication.Options{}))
				slave = start(t, slave.dir, slaveOf(master, "slave"))
				awaitReady(t, master)
			}
		}))
	}
}
