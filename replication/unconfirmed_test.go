package replication_test

import (
	"errors"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

// With Acks, no reader sees a record that a fail-over can replace.

// sendUnconfirmed appends a message that too few slaves acknowledge. It returns the high watermark.
func (m *machine) sendUnconfirmed() int64 {
	m.g.t.Helper()
	if err := m.send(10); !errors.Is(err, replication.ErrNotHeld) {
		m.g.t.Fatalf("a message that the slaves do not acknowledge: %v", err)
	}
	return m.node.Status().Visible
}

// wantVisible fails the test unless the member leads, and keeps its high watermark at a physical offset.
func (m *machine) wantVisible(want int64) {
	m.g.t.Helper()
	time.Sleep(time.Minute) // an elected leader gives up its lease, and takes it again
	waitfor.Call(m.g.t, "the master", m.node.Ready)
	if s := m.node.Status(); s.Visible != want {
		m.g.t.Fatalf("the log is visible up to %d of %d, want %d", s.Visible, s.Written, want)
	}
}

func TestNewEpochHidesUnconfirmedRecords(t *testing.T) {
	for mode, ttl := range bothModes {
		for event, happen := range map[string]func(*machine){
			"no restart": func(*machine) {},
			"stop":       func(m *machine) { m.stop(); m.start() },
			"kill":       func(m *machine) { m.kill(); m.start() },
			"more acks":  func(m *machine) { m.setAcks(2) },
		} {
			t.Run(mode+"/"+event, inBubble(func(t *testing.T) {
				g := startGroup(t, groupOptions{size: 3, ttl: ttl, acks: 1})
				master, slaves := g.members[0], g.members[1:]
				for _, s := range slaves {
					s.hang()
				}
				confirmed := master.sendUnconfirmed()
				happen(master)
				master.wantVisible(confirmed)

				for _, s := range slaves {
					s.connect()
				}
				leader := g.converge(g.members...)
				g.await("the whole log", func() bool { s := leader.node.Status(); return s.Visible == s.Written })
				g.confirm(1)
				if last := g.ledger.receipts(); leader == master && last[len(last)-1].QueueOffset != 11 {
					t.Errorf("the message after the hidden one: %+v", last[len(last)-1])
				}
			}))
		}
	}
}

// A master with a new disk shows what its source has shown, and no more.
func TestCopyHidesUnconfirmedRecords(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1})
		master, slave := g.members[0], g.members[1]
		slave.setPath(master, memnet.Fault{Cut: memnet.Silent})
		confirmed := master.sendUnconfirmed()
		written := slave.node.Status().Written
		master.kill()
		slave.connect()
		master.dir, master.options.Acks = g.t.TempDir(), 2
		master.start()
		master.wantVisible(confirmed)
		if got := master.node.Status().Written; got != written || written == confirmed {
			t.Errorf("the copy ends at %d, want %d above %d", got, written, confirmed)
		}
	})
}

// The message was acknowledged, but the slave has not learned that.
func TestNextMasterShowsWhatItAloneHadToConfirm(t *testing.T) {
	for mode, ttl := range bothModes {
		durabilities := map[string]warmlog.Durability{"written": warmlog.Written, "flushed": warmlog.Flushed}
		for name, durability := range durabilities {
			t.Run(mode+"/"+name, inBubble(func(t *testing.T) {
				g := startGroup(t, groupOptions{size: 2, ttl: ttl, acks: 1, durability: durability})
				master, slave := g.members[0], g.members[1]
				slave.setPath(master, memnet.Fault{Cut: memnet.Silent})
				want := master.sendUnconfirmed()
				if durability == warmlog.Written { // else a power cut can take it from a master whose log still proves
					want = master.node.Status().Written
				}
				slave.succeed(master)
				slave.wantVisible(want)
			}))
		}
	}
}

// A consumer that the last master has shown more waits for those messages, and is not moved back.
func TestReaderWaitsForHiddenRecords(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1})
		master, slave := g.members[0], g.members[1]
		slave.hang()
		confirmed := master.sendUnconfirmed()
		master.stop()
		master.start()
		master.wantVisible(confirmed)
		var b getmessage.Batch
		defer b.Release()
		for offset, want := range map[int64]int64{10: 10, 11: 11, 12: 10} {
			must(t, master.store.Get(t.Context(), &getmessage.Request{Topic: "orders", Offset: offset}, &b))
			if len(b.Records()) > 0 || b.NextOffset != want {
				t.Errorf("a pull at %d: %v, next offset %d, want %d", offset, b.Status, b.NextOffset, want)
			}
		}
	})
}
