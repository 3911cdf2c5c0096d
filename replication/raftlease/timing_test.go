package raftlease

import (
	"fmt"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

type slowFile struct {
	stateFile
	sync time.Duration
}

func (f slowFile) Write(content *saved) error {
	time.Sleep(f.sync)
	return f.stateFile.Write(content)
}

func (h *host) slowDown(sync time.Duration) {
	s := h.voter.storage
	s.writing.Lock()
	defer s.writing.Unlock()
	s.file = slowFile{s.file, sync}
}

// Only the master has the TTL in its options, as in a group with arbiters.
func TestVotersElectOnSlowDisksWithALongTTL(t *testing.T) {
	for _, voters := range []int{3, 5} {
		for _, ttl := range []time.Duration{defaultTTL, 15 * time.Second, time.Minute} {
			t.Run(fmt.Sprint(voters, "/", ttl), func(t *testing.T) {
				withGroup(t, voters, func(t *testing.T, r *rig) {
					all, master := r.except(), r.addHost("")
					o := master.options()
					o.TTL = ttl
					master.open(o)
					master.lead("a", "b")
					for _, h := range all {
						h.kill()
					}
					for _, h := range all[1:] {
						r.start(h)
						h.slowDown(ttl / 25)
					}
					term := master.lead("a", "c")
					before := r.leader().voter.session.Load().raft.CurrentTerm()
					for range 30 {
						var err error
						term, err = master.Renew(t.Context(), term)
						must(t, err)
					}
					if now := r.leader().voter.session.Load().raft.CurrentTerm(); now != before {
						t.Errorf("the term of Raft has risen from %d to %d", before, now)
					}
				})
			})
		}
	}
}

func TestOperatorCanRaiseTheTTLOfVotersThatElectNoLeader(t *testing.T) {
	inBubble(t, 3, func(_ *testing.T, r *rig) {
		for _, h := range r.hosts {
			r.start(h)
			h.slowDown(time.Second)
		}
		h := r.hosts[0]
		h.wantNoService("their syncs take too long")
		h.stop()
		o := h.options()
		o.TTL = 30 * time.Second
		h.open(o)
		h.slowDown(time.Second)
		h.lead("a")
	})
}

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

func TestWarningsOfRaftAreLoggedOnceAMinute(t *testing.T) {
	withGroup(t, 3, func(t *testing.T, r *rig) {
		if r.log.Count("level=WARN") > 0 {
			t.Error("an ordinary start has warnings")
		}
		r.isolate(r.except(r.leader())[0], memnet.Reset)
		time.Sleep(150 * time.Second)
		if n := r.log.Count("Election timeout reached"); n != 3 || r.log.Count("omitted=") == 0 {
			t.Errorf("the warning about elections has %d lines", n)
		}
	})
}
