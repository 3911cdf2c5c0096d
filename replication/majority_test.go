package replication_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/memlease"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// startMajority returns an elected group with default options, a second after its start.
func startMajority(t *testing.T, size int) *group {
	t.Helper()
	g := startGroup(t, groupOptions{size: size, ttl: defaultTTL, defaultAcks: true, durability: warmlog.Flushed})
	time.Sleep(time.Second)
	return g
}

// beginSend begins an append, and returns the channel of its result.
func (m *machine) beginSend() <-chan error {
	result := make(chan error, 1)
	go func() { result <- m.send(10) }()
	return result
}

// wantWaiting fails the test if a call ends within a moment.
func wantWaiting(t *testing.T, what string, result <-chan error) {
	t.Helper()
	if time.Sleep(moment); len(result) > 0 {
		t.Fatalf("%s has returned: %v", what, <-result)
	}
}

func TestAppendWaitsForAMajorityOfTheSet(t *testing.T) {
	t.Parallel()
	for size, spare := range map[int]int{2: 0, 3: 1, 4: 1, 5: 2} {
		t.Run(fmt.Sprint(size), inBubble(func(t *testing.T) {
			g := startMajority(t, size)
			master := g.members[0]
			master.setLeaseFault(memlease.Fault{Unreachable: true}) // so the set stays as it is
			for _, m := range g.members[size-spare:] {
				m.hang()
			}
			began := time.Now()
			must(t, master.send(10))
			if took := time.Since(began); took > 2*latency {
				t.Errorf("an append has taken %v, and an exchange takes %v", took, 2*latency)
			}
			g.members[1].hang()
			result := master.beginSend()
			wantWaiting(t, "an append without a majority", result)
			g.members[1].connect()
			must(t, waitfor.Receive(t, "the append", result))
		}))
	}
}

// Only the node that lacks the last messages reaches the lease, which has ended at once.
func TestNodeThatLacksRecordsTakesOverQuickly(t *testing.T) {
	t.Parallel()
	for _, size := range []int{3, 5} {
		t.Run(fmt.Sprint(size), inBubble(func(t *testing.T) {
			g := startMajority(t, size)
			master, laggard := g.members[0], g.members[1]
			for _, m := range g.except(laggard) {
				m.setLeaseFault(memlease.Fault{Unreachable: true})
			}
			master.setPath(laggard, memnet.Fault{Cut: memnet.Stalled})
			g.confirm(20)
			if len(laggard.lacks()) != 20 {
				t.Fatalf("%s lacks %d messages", laggard.name, len(laggard.lacks()))
			}
			master.setPath(laggard, memnet.Fault{Cut: memnet.Reset})
			master.kill()
			master.connect()
			g.leases.Revoke()
			began := time.Now()
			waitfor.Call(t, "the new master", laggard.node.WaitForSlaves)
			if took := time.Since(began); took > 100*latency {
				t.Errorf("the take-over has taken %v, and an exchange takes %v", took, 2*latency)
			}
			laggard.wantConfirmed()
		}))
	}
}

// The other slave may be the only running node with the last messages.
func TestOneMemberOfThreeIsNotElected(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startMajority(t, 3)
		master, laggard, holder := g.members[0], g.members[1], g.members[2]
		master.setLeaseFault(memlease.Fault{Unreachable: true})
		laggard.cut(master)
		g.confirm(5)
		holder.hang()
		master.kill()
		epoch := laggard.node.Epoch()
		if time.Sleep(longWait); laggard.node.Epoch() != epoch {
			t.Fatal("a node has begun an epoch without an answer from another member")
		}
		holder.connect()
		g.converge(laggard, holder)
	})
}

func TestPowerCutOfAllKeepsWhatAMajorityHasConfirmed(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startMajority(t, 3)
		master, laggard := g.members[0], g.members[1]
		master.setLeaseFault(memlease.Fault{Unreachable: true})
		laggard.cut(master)
		g.confirm(5)
		for _, m := range g.members {
			m.cutPower()
		}
		for _, m := range g.except(master) {
			m.connect()
			m.start()
		}
		if loss := g.converge(g.except(master)...).node.Status().Loss; loss != "" {
			t.Errorf("the new master reports a loss: %s", loss)
		}
	})
}

func TestFlushedMasterCountsOnlyWhatASlaveHasSynced(t *testing.T) {
	t.Parallel()
	for mode, ttl := range bothModes {
		t.Run(mode, inBubble(func(t *testing.T) {
			g := newGroup(t, groupOptions{size: 2, acks: 1, ttl: ttl, durability: warmlog.Flushed})
			master, slave := g.members[0], g.members[1]
			master.start()
			g.durability = warmlog.Written
			slave.start()
			g.converge(g.members...)
			g.confirm(1)
			if ends := parts.Of(slave.store).Ends(); ends.Durable < parts.Of(master.store).Ends().Written {
				t.Errorf("a message is acknowledged while the slave has synced %d of %d", ends.Durable, ends.Written)
			}
		}))
	}
}

// The lease is shorter than the stall.
func TestStallOfAllDisksCostsNoElection(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 3, ttl: time.Second, defaultAcks: true, durability: warmlog.Flushed})
		master := g.members[0]
		epoch := master.node.Epoch()
		for range 5 {
			var resumes []func()
			for _, m := range g.members {
				resumes = append(resumes, m.stallSyncs(), m.stallStateWrites())
			}
			result := master.beginSend()
			time.Sleep(2 * time.Second)
			for _, resume := range resumes {
				resume()
			}
			must(t, waitfor.Receive(t, "the append", result))
			time.Sleep(1300 * time.Millisecond)
		}
		if now := g.leases.Cluster(); now.Epoch != epoch || now.Leader == nil {
			t.Errorf("the lease of epoch %d is now %+v", epoch, now)
		}
	})
}

// A backlog may slow the syncs of a slave only while the appends do not depend on them.
func TestSlaveIsSpareOnlyWhileAnotherOneConfirms(t *testing.T) {
	t.Parallel()
	for size, want := range map[int]bool{2: false, 3: true} {
		t.Run(fmt.Sprint(size), inBubble(func(t *testing.T) {
			g := startMajority(t, size)
			master, slow := g.members[0], g.members[1]
			slow.slowSyncs(5 * latency)
			isSpare := func() bool {
				for range 10 {
					must(t, master.send(10))
				}
				return parts.Of(slow.store).Disk.IsSpare()
			}
			if isSpare() != want {
				t.Errorf("the slow slave is spare: %t", !want)
			}
			for _, m := range g.members[2:] {
				m.hang()
			}
			if time.Sleep(time.Second); isSpare() {
				t.Error("the only slave that confirms is spare")
			}
		}))
	}
}
