package raftlease

import (
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

func TestVoterOfTheMasterLeads(t *testing.T) {
	withGroup(t, 3, func(t *testing.T, r *rig) {
		for _, name := range []string{"a", "b", "c"} {
			master := r.except(r.leader())[0]
			k := master.keep(master.lead(name))
			waitfor.Equal(t, "the voter of the master leads", true, master.leads)
			if k.wantKept(t); k.longest > 200*time.Millisecond || !master.leads() {
				t.Errorf("a renewal has taken %v, and the voter leads: %v", k.longest, master.leads())
			}
			must(t, master.Release(t.Context(), k.term))
		}
	})
}

func TestLeaderThatNoVoterReachesPassesTheLeadOn(t *testing.T) {
	withGroup(t, 3, func(t *testing.T, r *rig) {
		master := r.leader()
		k := master.keep(master.lead("a", "b"))
		for _, cut := range []memnet.Cut{memnet.Reset, memnet.NoDials} {
			for _, h := range r.except(master) {
				r.net.SetFault(h.ip, master.ip, memnet.Fault{Cut: cut})
			}
		}
		other := r.except(master)[0]
		other.wantSet(1, "a", "b")
		for range 100 {
			if time.Sleep(time.Second); master.leads() {
				t.Fatal("the voter of the master has taken the lead again")
			}
		}
		k.wantKept(t)
	})
}

// The death of the master would then cost an election of the voters, which is longer than its term.
func TestVoterOfAMasterWithAShortTTLDoesNotTakeTheLead(t *testing.T) {
	withGroup(t, 3, func(t *testing.T, r *rig) {
		master := r.except(r.leader())[0]
		master.stop()
		o := master.options()
		o.TTL = 2 * time.Second
		master.open(o)
		k := master.keep(master.lead("a"))
		if k.wantKept(t); master.leads() {
			t.Error("the voter leads")
		}
	})
}
