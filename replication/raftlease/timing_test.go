package raftlease

import (
	"fmt"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/long"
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
	long.WithoutRace(t)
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
