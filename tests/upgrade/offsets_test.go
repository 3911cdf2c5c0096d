package upgrade_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/nodeproc"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// billingAt returns an offset of the group that these tests move.
func billingAt(offset int64) nodeproc.Place {
	return nodeproc.Place{Topic: "orders", Group: "billing", Offset: offset}
}

// embeddedConfig is that of a node alone. It has no periodic saves, which would hide a missing one.
func embeddedConfig(t *testing.T) nodeproc.Config {
	return nodeproc.Config{Dir: t.TempDir(), SaveInterval: time.Hour}
}

func appendOrders(t *testing.T, p *nodeproc.Process) {
	t.Helper()
	storetest.Must(t, p.Append(slices.Repeat([]nodeproc.Message{{Topic: "orders", Body: "order"}}, 30)...))
}

func billingOffset(t *testing.T, p *nodeproc.Process) int64 {
	t.Helper()
	return waitfor.State(t, "the offset", func() (int64, bool) {
		offset, err := p.Offset(billingAt(0))
		return offset, err == nil
	})
}

func wantBillingOffset(t *testing.T, p *nodeproc.Process, when string, want int64) {
	t.Helper()
	if offset := billingOffset(t, p); offset != want {
		t.Fatalf("%s the offset is %d, want %d", when, offset, want)
	}
}

func commitAndFlush(t *testing.T, p *nodeproc.Process, offset int64) {
	t.Helper()
	storetest.Must(t, p.Commit(billingAt(offset)))
	waitfor.Success(t, "the flush", p.FlushOffsets)
}

func putWithCommit(t *testing.T, p *nodeproc.Process, from, to int64) {
	t.Helper()
	answer, err := p.Put(nodeproc.Put{
		Options:  warmlog.PutOptions{Commit: &warmlog.Commit{Topic: "orders", Group: "billing", From: from, To: to}},
		Messages: []nodeproc.Message{{Topic: "invoices", Body: "invoice"}},
	})
	if err != nil || answer.Moved != nil || answer.Error != "" {
		t.Fatalf("the commit from %d to %d: %+v, %v", from, to, answer, err)
	}
}

// mixedPair is a master and a slave of different releases. Appends wait for the slave.
type mixedPair struct {
	master, slave               *nodeproc.Process
	masterRelease, slaveRelease release
	masterConfig, slaveConfig   nodeproc.Config
}

// eachMixedPair runs a test with the last release as the slave, and as the master. The pair has 30 orders.
func eachMixedPair(t *testing.T, test func(*testing.T, *mixedPair)) {
	bothWays(t, func(t *testing.T, ofMaster, ofSlave release) {
		m, s := embeddedConfig(t), embeddedConfig(t)
		m.Listen, m.Acks = testport.Address(t), 1
		s.Listen, s.Acks, s.Master = testport.Address(t), 1, m.Listen
		p := &mixedPair{ofMaster.embed(t, m), ofSlave.embed(t, s), ofMaster, ofSlave, m, s}
		p.master.AwaitLeading(p.slave)
		appendOrders(t, p.master)
		test(t, p)
	})
}

func TestOffsetsPassBetweenReleases(t *testing.T) {
	t.Parallel()
	eachMixedPair(t, passOffsets)
}

// A node sends only the changes of a large table.
func TestChangesOfALargeTablePassBetweenReleases(t *testing.T) {
	t.Parallel()
	eachMixedPair(t, func(t *testing.T, p *mixedPair) {
		other := nodeproc.Place{Topic: "orders", Offset: 1}
		for i := range 400 {
			other.Group = fmt.Sprint("other-", i)
			storetest.Must(t, p.master.Commit(other))
		}
		ofOther := func() int64 {
			offset, _ := p.slave.Offset(other) // it is 0 after an error
			return offset
		}
		waitfor.Equal(t, "the large table at the slave", other.Offset, ofOther)
		passOffsets(t, p)
		if offset := ofOther(); offset != other.Offset {
			t.Errorf("another group has moved to %d", offset)
		}
	})
}

// passOffsets moves a group in each way, and waits for each move at both nodes.
func passOffsets(t *testing.T, p *mixedPair) {
	arrives := func(what string, offset int64) {
		t.Helper()
		for _, at := range []*nodeproc.Process{p.master, p.slave} {
			waitfor.Equal(t, what, offset, func() int64 { return billingOffset(t, at) })
		}
	}
	storetest.Must(t, p.master.Commit(billingAt(3)))
	arrives("a commit at the master", 3)
	commitAndFlush(t, p.master, 6)
	arrives("a flushed commit at the master", 6)
	storetest.Must(t, p.slave.Commit(billingAt(9)))
	arrives("a commit at the slave", 9)
	commitAndFlush(t, p.slave, 12)
	arrives("a flushed commit at the slave", 12)
	putWithCommit(t, p.master, 12, 15)
	arrives("a commit with results", 15)
	storetest.Must(t, p.slave.Reset(billingAt(2)))
	arrives("a reset at the slave", 2)
	storetest.Must(t, p.slave.DeleteGroup("billing"))
	arrives("a deletion at the slave", 0)
}

// Both nodes are killed when the call has returned, so the slave must have the offset on disk. The former master
// returns as a slave.
func TestDurableOffsetsSurviveAPromotionOfTheOtherRelease(t *testing.T) {
	t.Parallel()
	storetest.Each(t, map[string]func(*testing.T, *nodeproc.Process, int64){
		"FlushOffsets": commitAndFlush,
		"Durable": func(t *testing.T, p *nodeproc.Process, offset int64) {
			storetest.Must(t, p.ConsumeDurably(billingAt(offset)))
		},
	}, func(t *testing.T, advance func(*testing.T, *nodeproc.Process, int64)) {
		eachMixedPair(t, func(t *testing.T, p *mixedPair) {
			for _, offset := range []int64{10, 20} { // each release is promoted once
				advance(t, p.master, offset-1)
				advance(t, p.master, offset)
				p.master.Kill()
				p.slave.Kill()
				p.masterRelease, p.slaveRelease = p.slaveRelease, p.masterRelease
				p.masterConfig, p.slaveConfig = p.slaveConfig, p.masterConfig
				p.master = p.masterRelease.embed(t, p.masterConfig)
				storetest.Must(t, p.master.Promote(true)) // a restarted slave cannot rule out a lowering
				wantBillingOffset(t, p.master, "after the promotion", offset)
				p.slave = p.slaveRelease.embed(t, p.slaveConfig)
				p.master.AwaitLeading(p.slave)
				wantBillingOffset(t, p.master, "with the former master", offset)
			}
		})
	})
}

// Whatever the last release does with a group, the older commits in the log must not undo it.
func TestOffsetsGoBackToLastReleaseAndForwardAgain(t *testing.T) {
	t.Parallel()
	type change struct {
		apply func(*testing.T, *nodeproc.Process) error
		want  int64
	}
	changes := map[string]*change{
		"no change":       nil,
		"a higher commit": {func(_ *testing.T, p *nodeproc.Process) error { return p.Commit(billingAt(25)) }, 25},
		"a lower commit":  {func(_ *testing.T, p *nodeproc.Process) error { return p.Commit(billingAt(3)) }, 3},
		"a reset":         {func(_ *testing.T, p *nodeproc.Process) error { return p.Reset(billingAt(2)) }, 2},
		"a deleted group": {func(_ *testing.T, p *nodeproc.Process) error { return p.DeleteGroup("billing") }, 0},
		"a new topic": {func(t *testing.T, p *nodeproc.Process) error {
			defer appendOrders(t, p)
			return p.DeleteTopic("orders")
		}, 0},
	}
	for _, isKilled := range []bool{false, true} {
		t.Run(fmt.Sprint("killed ", isKilled), func(t *testing.T) {
			t.Parallel()
			storetest.Each(t, changes, func(t *testing.T, c *change) {
				config := embeddedConfig(t)
				p := lastRelease.embed(t, config)
				appendOrders(t, p)
				storetest.Must(t, p.Commit(billingAt(5)))
				p.Close()

				p = today.embed(t, config)
				wantBillingOffset(t, p, "after the upgrade", 5)
				commitAndFlush(t, p, 10)
				putWithCommit(t, p, 10, 20)
				want := int64(20)
				if isKilled {
					p.Kill()
				} else {
					p.Close()
				}

				p = lastRelease.embed(t, config)
				wantBillingOffset(t, p, "after the way back", want)
				if c != nil {
					storetest.Must(t, c.apply(t, p))
					want = c.want
				}
				p.Close()

				for _, when := range []string{"after the second upgrade", "after a kill"} {
					p = today.embed(t, config)
					wantBillingOffset(t, p, when, want)
					p.Kill()
				}
			})
		})
	}
}
