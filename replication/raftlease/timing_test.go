package raftlease

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/memnet"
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
	h.wrapFile(func(f stateFile) stateFile { return slowFile{f, sync} })
}

func (h *host) wrapFile(wrap func(stateFile) stateFile) {
	s := h.voter.storage
	s.writing.Lock()
	defer s.writing.Unlock()
	s.file = wrap(s.file)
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
						h.slowDown(max(ttl, 4*time.Second) / 25)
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

func TestSilentMasterIsReplacedWithinTwoSeconds(t *testing.T) {
	for _, cut := range []memnet.Cut{memnet.Silent, memnet.Stalled} {
		eachPhase(t, func(t *testing.T, phase time.Duration) {
			withMaster(t, 3, func(t *testing.T, r *rig, master *host, _ *renewal) {
				time.Sleep(phase)
				before, successor := master.raftTerm(), r.except(master)[0]
				r.isolate(master, cut)
				took, limit := successor.succeed(), 2*time.Second
				// Raft's timers are random, and after a split vote it waits for up to two election timeouts.
				limit += time.Duration(successor.raftTerm()-before-1) * 2 * paceOf(defaultTTL).election()
				if took > limit {
					t.Errorf("the fail-over has taken %v", took)
				}
			})
		})
	}
}

func (h *host) raftTerm() uint64 { return h.voter.session.Load().raft.CurrentTerm() }

// stallingFile completes no write before a time.
type stallingFile struct {
	stateFile
	until *atomic.Pointer[time.Time]
}

func (f stallingFile) Write(content *saved) error {
	time.Sleep(time.Millisecond) // so that a stall can begin during a write
	time.Sleep(time.Until(*f.until.Load()))
	return f.stateFile.Write(content)
}

func TestTermOutlastsAStallOfAllDisks(t *testing.T) {
	for _, stall := range []time.Duration{time.Second, 1200 * time.Millisecond} {
		for _, hasVoter := range []bool{true, false} {
			t.Run(fmt.Sprint(stall, "/", hasVoter), func(t *testing.T) {
				withGroup(t, 3, func(t *testing.T, r *rig) {
					var until atomic.Pointer[time.Time]
					until.Store(new(time.Now()))
					for _, h := range r.hosts {
						h.wrapFile(func(f stateFile) stateFile { return stallingFile{f, &until} })
					}
					leader := r.leader()
					master, before := leader, leader.raftTerm()
					if !hasVoter {
						master = r.client()
					}
					k := master.keep(master.lead("a", "b"))
					for phase := time.Duration(0); phase < defaultTTL/4; phase += 13 * time.Millisecond {
						until.Store(new(time.Now().Add(stall)))
						time.Sleep(stall + defaultTTL/2 + phase)
					}
					if k.wantKept(t); leader.raftTerm() != before {
						t.Error("the voters have had an election")
					}
				})
			})
		}
	}
}

func TestTermOutlastsTheLeaderOfTheVotersAtEachPhase(t *testing.T) {
	faults := map[string]func(*host){
		"killed":  (*host).kill,
		"hanging": func(h *host) { h.r.isolate(h, memnet.Stalled) },
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			eachPhase(t, func(t *testing.T, phase time.Duration) {
				withGroup(t, 3, func(t *testing.T, r *rig) {
					leader, master := r.leader(), r.client() // its voter would take the lead
					k := master.keep(master.lead("a", "b"))
					time.Sleep(defaultTTL + phase)
					fault(leader)
					time.Sleep(2 * defaultTTL)
					k.wantKept(t)
				})
			})
		})
	}
}
