package replication_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication"
)

// A record that too few slaves have is neither shown nor acknowledged, also by a node that has copied or inherited it.

// A new disk has no high watermark, and a corrupt record arrives without that of its source.
func TestCopyHidesUnconfirmedCorruptRecord(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newGroup(t, groupOptions{size: 2, acks: 1})
		master, slave := g.members[0], g.members[1]
		master.start()
		slave.start()
		g.converge(master, slave)
		slave.setPath(master, memnet.Fault{Cut: memnet.Silent})
		master.sendUnconfirmed()
		master.kill()
		storetest.FlipInLog(t, slave.dir, slave.store.SegmentSize(), 90) // in the body
		slave.connect()

		master.dir, master.options.Acks = g.t.TempDir(), 2
		master.start()
		waitfor.Call(t, "the master", master.node.Ready)
		if s := master.node.Status(); s.Visible != 0 || s.Written == 0 {
			t.Errorf("the log is visible up to %d of %d, want 0", s.Visible, s.Written)
		}
	})
}

// A producer retries at a master that was restarted with the unconfirmed original. The slave follows again, but needs
// some seconds for the rest of the original's batch.
func TestDuplicateOfInheritedRecordWaitsForSlave(t *testing.T) {
	t.Parallel()
	ways := map[string]func(*testing.T, *warmlog.Store, *message.Message) outcome{
		"timer": func(t *testing.T, s *warmlog.Store, m *message.Message) outcome { // as package schedule does it
			_, err := parts.Of(s).FindDuplicate(m).Wait(t.Context())
			return outcome{err: err}
		},
	}
	maps.Copy(ways, appendWays)
	for name, retry := range ways {
		t.Run(name, inBubble(func(t *testing.T) {
			g := startGroup(t, groupOptions{size: 2, acks: 1, deduplication: warmlog.Deduplication{Window: time.Hour}})
			master, slave := g.members[0], g.members[1]
			master.setPath(slave, memnet.Fault{Rate: 100_000})
			m := &message.Message{Topic: "orders", UniqueKey: "order-1"}
			batch := []*message.Message{m, {Topic: "orders", Body: make([]byte, 450_000)}}
			_, err := master.store.Put(t.Context(), warmlog.PutOptions{Durability: warmlog.Written}, batch...)
			if !errors.Is(err, replication.ErrNotHeld) {
				t.Fatalf("the original: %v", err)
			}
			end := master.node.Status().Written
			master.setPath(slave, memnet.Fault{Cut: memnet.Reset})
			master.stop()
			master.setPath(slave, memnet.Fault{Rate: 100_000})
			master.start()
			waitfor.Call(t, "the slave", master.node.WaitForSlaves)
			if has := slave.node.Status().Written; has >= end {
				t.Fatalf("the slave has the batch before the retry: its log ends at %d", has)
			}

			waitfor.Success(t, "the retry", func() error { return retry(t, master.store, m).err })
			copied, s := slave.node.Status().Written, master.node.Status()
			if copied != end || s.Visible != end || s.Written != end {
				t.Errorf("the batch ends at %d; the log ends at %d, is copied up to %d, and is visible up to %d",
					end, s.Written, copied, s.Visible)
			}
		}))
	}
}

// The deletion of a topic lies above the high watermark, after a hidden message.
func TestNewEpochNumbersAQueueAfterItsHiddenDeletion(t *testing.T) {
	t.Parallel()
	for _, later := range []int64{0, 2} {
		t.Run(fmt.Sprint(later, " later messages"), inBubble(func(t *testing.T) {
			g := newGroup(t, groupOptions{size: 2, acks: 1})
			master, slave := g.members[0], g.members[1]
			master.options.AckTimeout = 100 * time.Millisecond
			g.startAll()
			slave.hang()
			master.sendUnconfirmed()
			wantDeadline(t, "DeleteTopic", func(ctx context.Context) error {
				return master.store.DeleteTopic(ctx, "orders")
			})
			for range later {
				master.sendUnconfirmed()
			}
			master.setAcks(2)
			master.setAcks(1)
			slave.connect()
			g.ledger.forget(0)
			g.confirm(1)
			if got := g.ledger.receipts()[0].QueueOffset; got != later {
				t.Errorf("the next message has the offset %d, want %d", got, later)
			}
		}))
	}
}

// A slave that has only a part of them has not reached the new epoch, so a log of another epoch can still win.
func TestInheritedRecordsAreConfirmedOnlyTogether(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1})
		master, slave := g.members[0], g.members[1]
		slave.hang()
		confirmed := master.node.Status().Visible
		go func() { _ = master.send(10) }() // it is not confirmed
		synctest.Wait()
		if err := master.send(450_000); !errors.Is(err, replication.ErrNotHeld) {
			t.Fatalf("a message for a slave that hangs: %v", err)
		}
		master.setPath(slave, memnet.Fault{Cut: memnet.Reset})
		master.stop()
		master.start()
		waitfor.Call(t, "the master", master.node.Ready)
		slave.connect()
		master.setPath(slave, memnet.Fault{Rate: 100_000})
		g.await("the whole log", func() bool {
			s := master.node.Status()
			if s.Visible != confirmed && s.Visible != s.Written {
				t.Fatalf("the log is visible up to %d of %d, want %d", s.Visible, s.Written, confirmed)
			}
			return s.Visible == s.Written
		})
	})
}

// An operator opens the store of a lost group without a node.
func TestStoreThatIsOpenedAsAMasterHidesNothing(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1})
		master := g.members[0]
		g.members[1].hang()
		master.sendUnconfirmed()
		master.stop()
		o := master.storeOptions()
		o.Role = getmessage.Master
		store := storetest.Create(t, master.dir, o)
		must(t, appendWays["Append"](t, store, anyMessage()).err)
		if ends := parts.Of(store).Ends(); ends.Visible != ends.Written {
			t.Errorf("the log is visible up to %d of %d", ends.Visible, ends.Written)
		}
	})
}

// The master that a slave follows next can show less than the last one did.
func TestKilledSlaveShowsWhatItHasShown(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1})
		slave := g.members[1]
		slave.cut(g.members[0])
		want := slave.node.Status().Visible
		must(t, parts.Of(slave.store).SetVisibleLimit(0))
		if got := parts.Of(storetest.Create(t, slave.snapshot(), slave.storeOptions())).Ends().Visible; got != want {
			t.Errorf("the log is visible up to %d, and was up to %d", got, want)
		}
	})
}

// The key of the abandoned record is free again, and that of the copied one is taken.
func TestFormerMasterThatLeadsAgainKnowsTheKeysOfItsLog(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 3, acks: 1, deduplication: warmlog.Deduplication{Window: time.Hour}})
		a, b, c := g.members[0], g.members[1], g.members[2]
		send := func(m *machine, key string) outcome {
			return appendWays["Append"](t, m.store, &message.Message{Topic: "orders", UniqueKey: key})
		}
		for _, copies := range []bool{false, true} {
			abandoned, copied := fmt.Sprint("abandoned ", copies), fmt.Sprint("copied ", copies)
			a.cut(b, c)
			if got := send(a, abandoned); !errors.Is(got.err, replication.ErrNotHeld) {
				t.Fatalf("a message without slaves: %v", got.err)
			}
			must(t, b.promote(false))
			a.connect()
			g.converge(a, b, c)
			if copies {
				must(t, send(b, copied).err)
			}
			must(t, a.promote(false))
			g.converge(a, b, c)
			for key, want := range map[string]bool{abandoned: false, copied: copies} {
				if got := send(a, key); got.err != nil || got.at.Duplicate != want {
					t.Errorf("the key %q: %+v, %v", key, got.at, got.err)
				}
			}
		}
	})
}
