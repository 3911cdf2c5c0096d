package replication_test

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/internal/testing/memlease"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication"
)

// An append returns when enough slaves have its message and consumers see it: not earlier, and not much later.

const (
	defaultAckTimeout = 3 * time.Second
	// moment is enough for some round trips, and much shorter than the period of heartbeats. A node that needs longer
	// has missed a wake-up.
	moment = 20 * latency
)

// confirmedWays are appendWays and Submit.
var confirmedWays = func() map[string]func(*testing.T, *warmlog.Store, *message.Message) outcome {
	ways := maps.Clone(appendWays)
	ways["Submit"] = func(t *testing.T, s *warmlog.Store, m *message.Message) outcome {
		all, wait, err := parts.Of(s).Submit(t.Context(), work.Class{}, s.Replica().Term(), m)
		if err != nil {
			return outcome{err: err}
		}
		return outcome{warmlog.Appended(all[0]), wait(t.Context(), work.Class{})}
	}
	return ways
}()

// beginAppends begins an append in each way. The returned function waits for their results, by way.
func (m *machine) beginAppends() (results func() map[string]outcome) {
	t, store := m.g.t, m.store
	var mu sync.Mutex
	var appends sync.WaitGroup
	all := map[string]outcome{}
	for way, appendOne := range confirmedWays {
		appends.Go(func() {
			got := appendOne(t, store, anyMessage())
			mu.Lock()
			defer mu.Unlock()
			all[way] = got
		})
	}
	return func() map[string]outcome {
		t.Helper()
		waitfor.Return(t, "the end of the appends", appends.Wait)
		return all
	}
}

// wantResults fails the test unless all appends were written, and have ended with an error, which may be nil.
func wantResults(t *testing.T, results map[string]outcome, want error) {
	t.Helper()
	for way, got := range results {
		if !errors.Is(got.err, want) || got.at.Size == 0 {
			t.Fatalf("%s: %+v, %v; want the error %v", way, got.at, got.err, want)
		}
	}
}

// wantShown fails the test unless the members have their high watermarks at a physical offset.
func wantShown(want int64, members ...*machine) {
	for _, m := range members {
		m.g.t.Helper()
		if s := m.node.Status(); s.Visible != want {
			m.g.t.Fatalf("%s shows its log up to %d of %d, want %d", m.name, s.Visible, s.Written, want)
		}
	}
}

// wantNoConfirmationWithout checks that the master acknowledges and shows messages only once the acknowledgements of a
// slave arrive.
func (m *machine) wantNoConfirmationWithout(slave *machine) {
	t := m.g.t
	t.Helper()
	before, began := m.node.Status(), time.Now()
	slave.setPath(m, memnet.Fault{Cut: memnet.Silent})
	results := m.beginAppends()
	time.Sleep(moment)
	wantShown(before.Visible, m, slave)
	wantResults(t, results(), replication.ErrNotHeld)
	if waited := time.Since(began); waited < defaultAckTimeout || waited > defaultAckTimeout*11/10 {
		t.Errorf("the appends have failed after %v", waited)
	}
	wantShown(before.Visible, m, slave) // after heartbeats
	if m.node.Status().Counters.Late == before.Counters.Late {
		t.Error("no append counts as late")
	}

	slave.setPath(m, memnet.Fault{})
	time.Sleep(moment)
	wantShown(m.node.Status().Written, m, slave)
}

func TestAppendIsHiddenAndFailsWithoutItsLastSlave(t *testing.T) {
	t.Parallel()
	for name, o := range map[string]groupOptions{
		"one slave":          {size: 2, acks: 1},
		"two slaves":         {size: 3, acks: 2},
		"flushed":            {size: 2, acks: 1, durability: warmlog.Flushed},
		"lease without Acks": {size: 2, ttl: defaultTTL},
	} {
		t.Run(name, inBubble(func(t *testing.T) {
			g := startGroup(t, o)
			g.members[0].wantNoConfirmationWithout(g.members[1])
		}))
	}
	// One slave would be enough for Acks, but the master cannot store a set without the silent ones.
	t.Run("majority of the in-sync set", inBubble(func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 4, ttl: defaultTTL, acks: 1})
		g.members[0].setLeaseFault(memlease.Fault{Unreachable: true})
		g.members[3].hang()
		g.members[0].wantNoConfirmationWithout(g.members[1])
	}))
	t.Run("after SetAcks", inBubble(func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2})
		g.members[0].setAcks(1)
		g.members[0].wantNoConfirmationWithout(g.members[1])
	}))
}

// abandonConfirmed returns a master and its slave. The slave has led before, and has then confirmed more than its log
// has now.
func abandonConfirmed(t *testing.T, d warmlog.Durability) (g *group, master, former *machine) {
	g = startGroup(t, groupOptions{size: 3, acks: 1, durability: d})
	former, master = g.members[0], g.members[2]
	kept := len(g.ledger.receipts())
	master.stop()
	must(t, former.send(10_000))
	g.members[1].kill()
	master.cut(former)
	master.start()
	must(t, master.promote(true))
	g.ledger.forget(kept)
	master.connect()
	g.converge(master, former)
	return g, master, former
}

func TestConfirmationOfAnAbandonedEpochDoesNotCount(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g, master, former := abandonConfirmed(t, warmlog.Written)
		must(t, former.promote(true))
		g.converge(master, former)
		former.wantNoConfirmationWithout(master)
	})
}

func TestConfirmationOfAnAbandonedEpochShowsNothing(t *testing.T) {
	bubble(t, func(t *testing.T) {
		_, master, former := abandonConfirmed(t, warmlog.Flushed)
		former.setPath(master, memnet.Fault{Cut: memnet.Silent})
		confirmed := master.sendUnconfirmed()
		master.kill()
		must(t, former.promote(true))
		former.wantVisible(confirmed)
	})
}

// The callbacks are late. Meanwhile the records are removed, and the same node confirms others at their offsets.
func TestLaterEpochConfirmsNoEarlierAppend(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1})
		first, second := g.members[0], g.members[1]
		late, results := make(chan struct{}), make(chan error, 10)
		resume := sync.OnceFunc(func() { close(late) })
		defer resume()
		parts.Of(first.store).AppendAsync(anyMessage(), false, func(parts.Appended, error) { <-late })
		time.Sleep(moment)
		first.cut(second)
		second.kill()
		for range cap(results) {
			parts.Of(first.store).AppendAsync(anyMessage(), false, func(_ parts.Appended, err error) {
				results <- err
			})
		}
		second.start()
		must(t, second.promote(true))
		second.connect()
		g.converge(first, second)
		must(t, first.promote(false))
		g.converge(first, second)
		must(t, first.send(10_000))

		resume()
		for range cap(results) {
			if err := waitfor.Receive(t, "a callback", results); !errors.Is(err, replication.ErrNotHeld) {
				t.Fatalf("an append whose record was removed: %v", err)
			}
		}
	})
}

func TestEachAppendHasItsOwnDeadline(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1, deadAfter: time.Hour})
		master, slave := g.members[0], g.members[1]
		slave.hang()
		var appends sync.WaitGroup
		for _, limit := range []time.Duration{time.Hour, time.Second, time.Hour, time.Hour, 2 * time.Second} {
			appends.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), limit)
				defer cancel()
				began := time.Now()
				_, err := master.store.Append(ctx, anyMessage())
				isLate := errors.Is(err, replication.ErrNotHeld) && errors.Is(err, context.DeadlineExceeded)
				if took := time.Since(began); !isLate || took != min(limit, defaultAckTimeout) {
					t.Errorf("an append with a limit of %v ends after %v: %v", limit, took, err)
				}
			})
			time.Sleep(1300 * time.Millisecond)
		}
		waitfor.Return(t, "the end of the appends", appends.Wait)
		time.Sleep(longWait)
		wantResults(t, master.beginAppends()(), replication.ErrNotHeld)

		// Records that have waited for an acknowledgement leave when it arrives.
		results := master.beginAppends()
		time.Sleep(moment)
		slave.connect()
		began := time.Now()
		wantResults(t, results(), nil)
		if took := time.Since(began); took > moment {
			t.Errorf("the appends return %v after the slave", took)
		}
	})
}

// An acknowledgement covers the first append, and the records of the second one have not arrived.
func TestAcknowledgementReleasesOnlyWhatItCovers(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1})
		master, slave := g.members[0], g.members[1]
		slave.setPath(master, memnet.Fault{Delay: time.Second})
		first := master.beginAppends()
		time.Sleep(moment)
		master.setPath(slave, memnet.Fault{Cut: memnet.Silent})
		has := slave.node.Status().Written
		second := master.beginAppends()
		wantResults(t, second(), replication.ErrNotHeld)
		for way, got := range first() {
			if (got.err == nil) != (got.end() <= has) {
				t.Errorf("%s up to %d, with a slave that has the log up to %d: %v", way, got.end(), has, got.err)
			}
		}
	})
}

// A slave may lose its copy once it has disconnected.
func TestDisconnectedSlaveConfirmsNothing(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 3, acks: 2})
		master, fast, slow := g.members[0], g.members[1], g.members[2]
		confirmed := master.node.Status().Visible
		master.setPath(slow, memnet.Fault{Delay: time.Second})
		results := master.beginAppends()
		time.Sleep(moment)
		fast.kill()
		time.Sleep(moment)
		refusesAppends(t, master.store, replication.ErrTooFew)
		wantResults(t, results(), replication.ErrNotHeld)
		wantShown(confirmed, master, slow)
	})
}

func TestMessageStaysConfirmedWhenItsSlaveDisconnects(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1})
		master, slave := g.members[0], g.members[1]
		resume := master.stallSyncs()
		done := make(chan outcome, 1)
		go func() {
			at, err := storetest.PutOne(t.Context(), master.store, warmlog.Flushed, anyMessage())
			done <- outcome{at, err}
		}()
		time.Sleep(moment)
		slave.kill()
		time.Sleep(moment)
		resume()
		if got := waitfor.Receive(t, "the end of the append", done); got.err != nil || got.at.Replicas != 1 {
			t.Errorf("%+v, %v", got.at, got.err)
		}
	})
}

func TestBatchWaitsForItsLastMessage(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1})
		master, slave := g.members[0], g.members[1]
		master.setPath(slave, memnet.Fault{Rate: 1 << 20})
		large := storetest.Message("large", 0, 0, 200<<10)
		all, err := master.store.Put(t.Context(), warmlog.PutOptions{}, large, large, large)
		must(t, err)
		end := outcome{at: all[2]}.end()
		if has := slave.node.Status().Written; has != end {
			t.Errorf("a batch up to %d is acknowledged, and the slave has the log up to %d", end, has)
		}
		wantShown(end, master)
	})
}

// Writers begin at random times, so that appends arrive in each phase of an exchange with the slaves.
func TestConcurrentAppendsReturnAsSoonAsTheyAreConfirmed(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		groupOptions
		ackFlushed bool
	}{
		"one slave":  {groupOptions: groupOptions{size: 2, acks: 1}},
		"two slaves": {groupOptions: groupOptions{size: 3, acks: 2}},
		"lease":      {groupOptions: groupOptions{size: 3, ttl: defaultTTL, acks: 2}},
		"flushed":    {groupOptions: groupOptions{size: 2, acks: 1, durability: warmlog.Flushed}},
		"AckFlushed": {groupOptions{size: 2, acks: 1}, true},
	} {
		t.Run(name, inBubble(func(t *testing.T) {
			g := newGroup(t, c.groupOptions)
			master, slaves := g.members[0], g.members[1:]
			master.options.AckFlushed = c.ackFlushed
			g.startAll()
			master.setPath(slaves[0], memnet.Fault{Delay: latency / 2})
			check := func(way string, got outcome, took time.Duration) {
				if got.err != nil || took > moment || way != "Submit" && got.at.Replicas != len(slaves) {
					t.Errorf("%s after %v: %+v, %v", way, took, got.at, got.err)
				}
				if visible := parts.Of(master.store).Ends().Visible; visible < got.end() {
					t.Errorf("%s is acknowledged up to %d, and visible up to %d", way, got.end(), visible)
				}
				for _, s := range slaves {
					has := parts.Of(s.store).Ends()
					isSynced := c.ackFlushed || c.durability == warmlog.Flushed
					if has.Written < got.end() || isSynced && has.Durable < got.end() {
						t.Errorf("%s is acknowledged up to %d, and %s has %+v", way, got.end(), s.name, has)
					}
				}
			}
			var writers sync.WaitGroup
			for way, appendOne := range confirmedWays {
				for range 4 {
					writers.Go(func() {
						for i := 0; i < 10 && !t.Failed(); i++ {
							time.Sleep(rand.N[time.Duration](8) * latency / 2)
							began := time.Now()
							got := appendOne(t, master.store, anyMessage())
							check(way, got, time.Since(began))
						}
					})
				}
			}
			waitfor.Return(t, "the writers", writers.Wait)
			time.Sleep(moment)
			wantShown(master.node.Status().Written, g.members...)
		}))
	}
}

// The messages that the leader has accepted must be confirmed before it resigns.
func TestLeaderRefusesAppendsDuringHandOver(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, ttl: defaultTTL})
		leader, follower := g.members[0], g.members[1]
		follower.setPath(leader, memnet.Fault{Delay: 4 * moment})
		results := leader.beginAppends()
		time.Sleep(moment)
		handedOver := make(chan error, 1)
		go func() { handedOver <- leader.node.HandOver(t.Context()) }()
		time.Sleep(moment)
		refusesAppends(t, leader.store, replication.ErrStarting)
		results()
		must(t, waitfor.Receive(t, "the hand-over", handedOver))

		g.converge(leader, follower)
		must(t, follower.node.HandOver(t.Context()))
		if g.converge(leader, follower) != leader {
			t.Error("the first leader does not lead again")
		}
	})
}

func TestWaitingAppendsEndWhenTheMasterStepsDown(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1})
		master, slave := g.members[0], g.members[1]
		confirmed := master.node.Status().Visible
		slave.hang()
		results := master.beginAppends()
		time.Sleep(moment)
		began := time.Now()
		must(t, master.node.Follow(t.Context(), replication.At(slave.address())))
		wantResults(t, results(), replication.ErrNotHeld)
		if waited := time.Since(began); waited > moment {
			t.Errorf("the appends have failed after %v", waited)
		}
		wantShown(confirmed, master)
	})
}

// The master appends, but the slave only sends heartbeats.
func TestMasterRefusesAppendsWhileItsSlaveIsFarBehind(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newGroup(t, groupOptions{size: 2, acks: 1})
		master, slave := g.members[0], g.members[1]
		master.options.MaxBehind = 1000
		g.startAll()
		master.setPath(slave, memnet.Fault{Cut: memnet.Silent})
		if err := master.send(2000); !errors.Is(err, replication.ErrNotHeld) {
			t.Fatal(err)
		}
		refusesAppends(t, master.store, replication.ErrTooFew)
		master.connect()
		time.Sleep(moment)
		must(t, master.send(10))
	})
}

func TestMasterAcceptsFromTheEndOfItsLog(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1})
		next := g.members[1]
		end := next.node.Status().Written
		must(t, next.promote(false))
		g.confirm(1)
		if from := next.node.Part().AcceptedFrom(); from != end {
			t.Errorf("the master accepts messages from %d on, and its log ended at %d", from, end)
		}
	})
}

// The store is still a master, while Close waits for a goroutine of the node.
func TestMasterRefusesAppendsDuringClose(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1})
		master := g.members[0]
		node := master.node
		defer node.BlockWatermark()()
		results := master.beginAppends()
		superseded := make(chan error, 1)
		go func() { superseded <- node.Part().WaitSuperseded(t.Context()) }()
		time.Sleep(moment)
		go func() { _ = node.Close() }() // the cleanup waits for it
		wantResults(t, results(), replication.ErrClosed)
		must(t, waitfor.Receive(t, "the end of WaitSuperseded", superseded))
		refusesAppends(t, master.store, warmlog.ErrRole, replication.ErrClosed)
	})
}

// No acknowledgement makes this leader look at its lease, or at the records that it confirms by itself.
func TestLoneLeaderNeverPauses(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newGroup(t, groupOptions{size: 1, ttl: time.Second})
		leader := g.members[0]
		leader.start()
		waitfor.Call(t, "a leader", leader.node.Ready)
		began := time.Now()
		must(t, leader.send(10))
		if took := time.Since(began); took > moment {
			t.Errorf("the first append takes %v", took)
		}
		leader.wantAcceptsFor(defaultDeadAfter)
	})
}

// Without appends, only its silence shows that a follower has failed.
func TestSilentFollowerOfAnIdleLeaderDelaysNoLaterAppend(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, ttl: defaultTTL})
		leader := g.members[0]
		g.members[1].hang()
		time.Sleep(defaultDeadAfter + time.Second)
		began := time.Now()
		must(t, leader.send(10))
		if took := time.Since(began); took > moment {
			t.Errorf("the append takes %v", took)
		}
	})
}

// Consumers see the original, because it was appended when no slave was needed.
func TestDuplicateWaitsForSlavesThatItsOriginalDidNotNeed(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, deduplication: warmlog.Deduplication{Window: time.Hour}})
		master, slave := g.members[0], g.members[1]
		slave.stop()
		m := storetest.Message("large", 0, 0, 100<<10)
		m.UniqueKey = "key"
		_, err := master.store.Append(t.Context(), m)
		must(t, err)
		master.setAcks(1)
		master.setPath(slave, memnet.Fault{Rate: 100 << 10})
		slave.start()
		waitfor.Call(t, "a slave", master.node.WaitForSlaves)
		at, err := master.store.Append(t.Context(), m)
		if has := slave.node.Status().Written; err != nil || !at.Duplicate || has < (outcome{at: at}).end() {
			t.Errorf("%+v, %v; the slave has the log up to %d", at, err, has)
		}
	})
}
