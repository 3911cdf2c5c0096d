package replication_test

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication"
)

// outcome is the result of an append.
type outcome struct {
	at  warmlog.Appended
	err error
}

func (o outcome) end() int64 { return o.at.PhysicalOffset + int64(o.at.Size) }

// appendWays are the ways to append a message. Each returns when the append is complete.
var appendWays = map[string]func(*testing.T, *warmlog.Store, *message.Message) outcome{
	"Append": func(t *testing.T, s *warmlog.Store, m *message.Message) outcome {
		at, err := s.Append(t.Context(), m)
		return outcome{at, err}
	},
	"Put": func(t *testing.T, s *warmlog.Store, m *message.Message) outcome {
		all, err := s.Put(t.Context(), warmlog.PutOptions{Durability: warmlog.Flushed}, m)
		if len(all) == 0 {
			return outcome{err: err}
		}
		return outcome{all[0], err}
	},
	"AppendAsync": func(_ *testing.T, s *warmlog.Store, m *message.Message) outcome {
		done := make(chan outcome, 1)
		parts.Of(s).AppendAsync(m, false, func(at parts.Appended, err error) {
			done <- outcome{warmlog.Appended(at), err}
		})
		return <-done
	},
}

// anyMessage returns a message for a queue that is not read.
func anyMessage() *message.Message { return storetest.Message("unread", 0, 0, 100) }

// refusesAppends checks that each way to append fails with all the wanted errors, and writes nothing.
func refusesAppends(t *testing.T, s *warmlog.Store, wanted ...error) {
	t.Helper()
	before := parts.Of(s).Ends().Written
	for name, appendOne := range appendWays {
		got := appendOne(t, s, anyMessage())
		for _, want := range wanted {
			if !errors.Is(got.err, want) {
				t.Errorf("%s: %v, want %q", name, got.err, want)
			}
		}
	}
	if after := parts.Of(s).Ends().Written; after != before {
		t.Fatalf("the log has grown from %d to %d", before, after)
	}
}

// startAcknowledgingPair starts a master with Acks: 1, and its slave. Only Close ends a wait for the slave.
func startAcknowledgingPair(t *testing.T) (master, slave *end) {
	t.Helper()
	o := replication.Options{Acks: 1, AckTimeout: time.Hour, DeadAfter: time.Hour}
	master = start(t, t.TempDir(), masterOptions(o))
	follow := slaveOf(master, "slave")
	follow.DeadAfter = time.Hour
	slave = start(t, t.TempDir(), follow)
	waitfor.Call(t, "a slave", master.node.WaitForSlaves)
	return master, slave
}

// startNextMaster starts a master on the open store of a closed node.
func (e *end) startNextMaster(o replication.Options) {
	e.t.Helper()
	node, err := replication.Start(e.store, masterOptions(o))
	must(e.t, err)
	e.node = node
	awaitReady(e.t, e)
}

func TestClosedMasterWithAcksRefusesAppends(t *testing.T) {
	t.Parallel()
	master, _ := startAcknowledgingPair(t)
	storetest.Append(t, master.store, "orders", 0, 0, 5)
	must(t, master.node.Close())

	refusesAppends(t, master.store, warmlog.ErrRole, replication.ErrClosed)
	storetest.Whole(t, master.store, "orders", 0, 5)
	if master.node.IsMaster() {
		t.Error("the closed node is a master")
	}
	if err := master.node.Promote(t.Context(), true); !errors.Is(err, replication.ErrClosed) {
		t.Errorf("Promote: %v", err)
	}

	master.stop()
	storetest.Whole(t, storetest.Open(t, master.dir, warmlog.Options{}), "orders", 0, 5)
}

// After Close, the store can be a master again, and hides no message.
func TestStoreContinuesAfterMasterWithAcks(t *testing.T) {
	t.Parallel()
	for name, resume := range map[string]func(t *testing.T, master, slave *end){
		"without a node": func(t *testing.T, master, _ *end) {
			must(t, master.store.SetRole(t.Context(), getmessage.Master))
		},
		"with a node without Acks": func(t *testing.T, master, _ *end) {
			master.startNextMaster(replication.Options{})
		},
		"with a node with Acks": func(t *testing.T, master, slave *end) {
			master.startNextMaster(replication.Options{Acks: 1})
			must(t, slave.node.Follow(t.Context(), replication.At(master.node.Address().String())))
			waitfor.Call(t, "a slave", master.node.WaitForSlaves)
		},
	} {
		t.Run(name, func(t *testing.T) {
			master, slave := startAcknowledgingPair(t)
			storetest.Append(t, master.store, "orders", 0, 0, 5)
			must(t, master.node.Close())
			resume(t, master, slave)
			storetest.Append(t, master.store, "orders", 0, 5, 5)
			storetest.Whole(t, master.store, "orders", 0, 10)
		})
	}
}

func TestCloseEndsAppendsThatWaitForSlaves(t *testing.T) {
	t.Parallel()
	o := replication.Options{Acks: 1, AckTimeout: time.Hour, DeadAfter: time.Hour}
	master := start(t, t.TempDir(), masterOptions(o))
	var silent atomic.Bool
	p := newProxy(t, master.node.Address().String(), always(faults{down: func(_ int64, b []byte) (int, event) {
		if silent.Load() {
			return 0, stall
		}
		return len(b), goOn
	}}))
	follow := through(p, "slave")
	follow.DeadAfter = time.Hour
	start(t, t.TempDir(), follow)
	waitfor.Call(t, "a slave", master.node.WaitForSlaves)
	storetest.Append(t, master.store, "orders", 0, 0, 5)
	written := func() int64 { return parts.Of(master.store).Ends().Written }
	acknowledged := written()

	silent.Store(true)
	outcomes := make(chan outcome, len(appendWays))
	for _, appendOne := range appendWays {
		before := written()
		go func() { outcomes <- appendOne(t, master.store, anyMessage()) }()
		waitfor.AtLeast(t, "the end of the log", before+1, written)
	}
	must(t, master.node.Close())
	for range appendWays {
		got := waitfor.Receive(t, "the end of an append", outcomes)
		ended := errors.Is(got.err, replication.ErrNotHeld) && errors.Is(got.err, replication.ErrClosed)
		if !ended || got.at.Size == 0 {
			t.Errorf("%+v, %v", got.at, got.err)
		}
	}
	ends := parts.Of(master.store).Ends()
	if ends.Visible != acknowledged {
		t.Errorf("the log is acknowledged up to %d, and visible up to %d", acknowledged, ends.Visible)
	}

	master.stop()
	again := start(t, master.dir, masterOptions(o))
	awaitReady(t, again)
	if got := parts.Of(again.store).Ends().Visible; got != acknowledged {
		t.Errorf("the log is visible up to %d after a restart, and was acknowledged up to %d", got, acknowledged)
	}
	must(t, again.node.SetAcks(t.Context(), 0))
	if got := parts.Of(again.store).Ends().Visible; got != ends.Written {
		t.Errorf("without Acks the log is visible up to %d, and was written up to %d", got, ends.Written)
	}
}

// A slave confirms a message, and the node closes before the high watermark has moved.
func TestCloseAcknowledgesNoInvisibleMessage(t *testing.T) {
	t.Parallel()
	master, _ := startAcknowledgingPair(t)
	storetest.Append(t, master.store, "orders", 0, 0, 1)
	before := parts.Of(master.store).Ends().Written
	unblock := master.node.BlockWatermark()
	defer unblock()
	done := make(chan outcome, 1)
	go func() { done <- appendWays["Append"](t, master.store, anyMessage()) }()
	until(t, master, func(s replication.Status) bool { return *s.Slaves[0].Written > before })

	go func() { _ = master.node.Close() }() // the cleanup waits for it, and checks its error
	got := waitfor.Receive(t, "the end of the append", done)
	if !errors.Is(got.err, replication.ErrNotHeld) {
		t.Errorf("an append up to %d, with a log that is visible up to %d: %v", got.end(), before, got.err)
	}
}

// appendDuring calls change while producers append in all ways. Each producer ends with an append that begins after
// the change. It returns all results.
func appendDuring(t *testing.T, s *warmlog.Store, change func() error) []outcome {
	t.Helper()
	var mu sync.Mutex
	var all []outcome
	var changed atomic.Bool
	var producers sync.WaitGroup
	for _, appendOne := range appendWays {
		producers.Go(func() {
			for last := false; !last; {
				last = changed.Load()
				got := appendOne(t, s, anyMessage())
				mu.Lock()
				all = append(all, got)
				mu.Unlock()
			}
		})
	}
	waitfor.AtLeast(t, "the end of the log", 5000, func() int64 { return parts.Of(s).Ends().Written })
	err := change()
	changed.Store(true)
	waitfor.Return(t, "the producers", producers.Wait)
	must(t, err)
	return all
}

func TestAppendsDuringCloseKeepTheirPromise(t *testing.T) {
	t.Parallel()
	master, slave := startAcknowledgingPair(t)
	all := appendDuring(t, master.store, master.node.Close)
	visible := parts.Of(master.store).Ends().Visible
	copied := parts.Of(slave.store).Ends().Written
	for _, got := range all {
		switch {
		case got.err != nil && !errors.Is(got.err, replication.ErrClosed):
			t.Fatal(got.err)
		case got.err == nil && (got.at.Replicas != 1 || got.end() > min(visible, copied)):
			t.Fatalf("%+v is acknowledged; the log is visible up to %d, and copied up to %d", got.at, visible, copied)
		}
	}
}

// An append can take the check of the running node from the store, and call it only after Close.
func TestAppendThatCloseOvertakesGetsErrClosed(t *testing.T) {
	t.Parallel()
	master, _ := startAcknowledgingPair(t)
	must(t, master.node.Close())
	if err := master.node.Admit(); !errors.Is(err, replication.ErrClosed) || !errors.Is(err, warmlog.ErrRole) {
		t.Errorf("the check returns %v", err)
	}
}

func TestMasterWithoutAcksContinuesDuringClose(t *testing.T) {
	t.Parallel()
	master := start(t, t.TempDir(), masterOptions(replication.Options{}))
	awaitReady(t, master)
	start(t, t.TempDir(), slaveOf(master, "slave"))
	all := appendDuring(t, master.store, master.node.Close)
	visible := parts.Of(master.store).Ends().Visible
	for _, got := range all {
		if got.err != nil || got.end() > visible {
			t.Fatalf("%+v, %v; the log is visible up to %d", got.at, got.err, visible)
		}
	}

	storetest.Append(t, master.store, "orders", 0, 0, 5)
	master.startNextMaster(replication.Options{})
	slave := start(t, t.TempDir(), slaveOf(master, "slave"))
	caughtUp(t, slave, master)
	storetest.Whole(t, slave.store, "orders", 0, 5)
}

func TestCloseMakesNoMaster(t *testing.T) {
	t.Parallel()
	master := start(t, t.TempDir(), masterOptions(replication.Options{}))
	rocketMQ := slaveOf(master, "rocketmq")
	rocketMQ.Protocol = replication.RocketMQ
	silent := newProxy(t, master.node.Address().String(), always(faults{up: at(0, stall)}))
	for name, o := range map[string]replication.Options{
		"slave":                          slaveOf(master, "slave"),
		"slave with RocketMQ's protocol": rocketMQ,
		"starting master":                masterOptions(replication.Options{Replicas: []string{silent.address()}}),
	} {
		t.Run(name, func(t *testing.T) {
			e := start(t, t.TempDir(), o)
			must(t, e.node.Close())
			refusesAppends(t, e.store, warmlog.ErrRole, replication.ErrClosed)
		})
	}
}

// The store was opened as a master, and its node does not start.
func TestFailedStartWithAcksLeavesSlave(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(*testing.T, *warmlog.Store, *replication.Options){
		"no listener": func(_ *testing.T, _ *warmlog.Store, o *replication.Options) { o.Listen = "no address" },
		"incomplete log": func(t *testing.T, s *warmlog.Store, _ *replication.Options) {
			master := start(t, t.TempDir(), masterOptions(replication.Options{}))
			master.fill(0, 3)
			slave := startOn(t, s.Dir(), s, slaveOf(master, "slave"))
			caughtUp(t, slave, master)
			must(t, slave.node.Close())
			must(t, s.SetRole(t.Context(), getmessage.Master))
		},
	} {
		t.Run(name, func(t *testing.T) {
			store := storetest.Create(t, t.TempDir(), warmlog.Options{})
			o := masterOptions(replication.Options{Acks: 1})
			prepare(t, store, &o)
			if node, err := replication.Start(store, o); err == nil {
				must(t, node.Close())
				t.Fatal("the node starts")
			}
			refusesAppends(t, store, warmlog.ErrRole)
		})
	}
}

// A master without a node gets one with Acks. Its high watermark must not hide what was acknowledged before.
func TestStartHidesNoAcknowledgedMessage(t *testing.T) {
	t.Parallel()
	store := storetest.Create(t, t.TempDir(), warmlog.Options{})
	var node *replication.Node
	all := appendDuring(t, store, func() (err error) {
		node, err = replication.Start(store, masterOptions(replication.Options{Acks: 1}))
		return err
	})
	visible := parts.Of(store).Ends().Visible
	must(t, node.Close())
	for _, got := range all {
		if got.at.Size > 0 && (got.err != nil || got.end() > visible) {
			t.Fatalf("%+v, %v; the log is visible up to %d", got.at, got.err, visible)
		}
	}
}
