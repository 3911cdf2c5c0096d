package replication_test

import (
	"slices"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/memlease"
	"github.com/warmlog/warmlog/replication"
)

func TestSingleCopiesAreAFaultUntilASlaveReturnsOrIsRemoved(t *testing.T) {
	for mode, ttl := range bothModes {
		t.Run(mode, inBubble(func(t *testing.T) {
			g := startGroup(t, groupOptions{size: 2, ttl: ttl})
			master, slave := g.members[0], g.members[1]
			slave.kill()
			master.awaitFault("single-copy", "")
			master.wantFault("single-copy", "set Options.Acks to 1")
			slave.start()
			g.wantRecovery()

			slave.stop()
			master.stop()
			master.start()
			master.awaitFault("single-copy", "")
			must(t, master.remove("b"))
			master.wantWithout("single-copy")
		}))
		t.Run(mode+"/lowered", inBubble(func(t *testing.T) {
			g := startGroup(t, groupOptions{size: 2, ttl: ttl, acks: 1})
			master := g.members[0]
			g.members[1].stop()
			master.awaitFault("slave-absent", "")
			master.wantNoFault("single-copy")
			must(t, master.node.LowerAcks(t.Context(), 0))
			master.awaitFault("single-copy", "")
			master.wantFault("single-copy", "returns to 1")
		}))
		t.Run(mode+"/alone", inBubble(func(t *testing.T) {
			g := newGroup(t, groupOptions{size: 1, ttl: ttl})
			m := g.members[0]
			m.options.Replicas = []string{m.address()}
			g.startAll()
			time.Sleep(longWait)
			m.wantNoFault("single-copy")
			m.awaitReadiness()
		}))
	}
}

// votingLease has fixed voters.
type votingLease struct {
	replication.Lease
	voters []replication.Voter
}

func (votingLease) Attach(string) []string             { return nil }
func (l votingLease) KnownVoters() []replication.Voter { return l.voters }
func (votingLease) Obstacle() error                    { return nil }

// The other node has never reached the master.
func TestVoterBesideAnotherNodeMakesSingleCopiesAFault(t *testing.T) {
	for name, other := range map[string]replication.Voter{"node": {Node: "b"}, "arbiter": {Arbiter: true}} {
		t.Run(name, inBubble(func(t *testing.T) {
			lease := memlease.NewServer().Client(time.Hour)
			t.Cleanup(lease.Close)
			o := masterOptions(replication.Options{Init: true})
			o.Lease = votingLease{lease, []replication.Voter{{Node: o.Name}, other}}
			master := start(t, t.TempDir(), o)
			time.Sleep(longWait)
			faults := master.node.Status().Faults
			isSingleCopy := func(f replication.Fault) bool { return f.Name == "single-copy" }
			if slices.ContainsFunc(faults, isSingleCopy) == other.Arbiter {
				t.Errorf("the faults are %v", faults)
			}
		}))
	}
}
