package raftlease

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

// The suite for the contract of replication.Lease runs in internal/testing/memlease.

func TestTermEndsOnTimeIfTheLeaderOfTheVotersDiesWithItsHolder(t *testing.T) {
	for _, cut := range []memnet.Cut{memnet.Silent, memnet.Stalled} {
		for _, after := range []time.Duration{time.Millisecond, 900 * time.Millisecond} { // the last renewal
			t.Run(fmt.Sprint(cut, "/", after), func(t *testing.T) {
				withGroup(t, 3, func(t *testing.T, r *rig) {
					master := r.leader()
					term := master.lead("a", "b")
					time.Sleep(time.Second)
					term, err := master.Renew(t.Context(), term)
					must(t, err)
					renewed := time.Now()
					time.Sleep(after)
					r.isolate(master, cut)
					others := r.except(master)
					hasLeader := func() bool { return slices.ContainsFunc(others, (*host).leads) }
					waitfor.Equal(t, "a new leader", true, hasLeader)
					grace := paceOf(defaultTTL).grace()
					limit := max(defaultTTL, time.Since(renewed)+grace) + 4*tick // split votes take long
					others[0].awaitVacancy()
					if took := time.Since(renewed); time.Now().Before(term.Until) || took > limit {
						t.Errorf("the term has ended %v after its renewal", took)
					}
				})
			})
		}
	}
}

// A voter that restarts or gets a snapshot cannot know how old the last renewal is.
func TestTermIsNoShorterAfterRestartsOfAllVoters(t *testing.T) {
	long.Slow(t)
	withGroup(t, 3, func(t *testing.T, r *rig) {
		voters, master := r.except(), r.addHost("")
		o := master.options()
		o.TTL = time.Minute
		master.open(o)
		term := master.lead("a")
		for range 2 {
			for _, h := range voters {
				h.kill()
			}
			r.start(voters...)
			for range 50 { // snapshots replace the entries
				var err error
				term, err = master.Renew(t.Context(), term)
				must(t, err)
			}
			time.Sleep(5 * time.Second)
		}
		for _, h := range voters {
			h.kill()
			r.start(h)
		}
		if voters[0].awaitVacancy(); time.Now().Before(term.Until) {
			t.Errorf("the term has ended %v early", time.Until(term.Until))
		}
	})
}

func TestTermOutlastsTheFailureOfAnyOneVoter(t *testing.T) {
	faults := map[string]func(r *rig, master, leader *host){
		"killed":          func(_ *rig, _, leader *host) { leader.kill() },
		"cut off":         func(r *rig, _, leader *host) { r.isolate(leader, memnet.Silent) },
		"hanging":         func(r *rig, _, leader *host) { r.isolate(leader, memnet.Stalled) },
		"cut from master": func(r *rig, master, leader *host) { r.setPath(master, leader, memnet.Silent) },
		"deaf to master": func(r *rig, m, leader *host) {
			r.net.SetFault(m.ip, leader.ip, memnet.Fault{Cut: memnet.Silent})
		},
		"its disk refuses": func(r *rig, _, leader *host) { must(r.t, leader.voter.storage.closeFiles()) },
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			withGroup(t, 3, func(t *testing.T, r *rig) {
				leader := r.leader()
				master := r.except(leader)[0]
				k := master.keep(master.lead("a", "b"))
				time.Sleep(1500 * time.Millisecond)
				fault(r, master, leader)
				time.Sleep(2 * paceOf(defaultTTL).request())
				k.wantKept(t)
				master.wantSet(1, "a", "b")
			})
		})
	}
}

// closeFiles makes all writes fail.
func (s *storage) closeFiles() error {
	s.writing.Lock()
	defer s.writing.Unlock()
	return s.file.Close()
}

// The holder goes on by the promises of its slaves meanwhile, so an election would be needless.
func TestTermOutlastsALongOutageOfTheVoters(t *testing.T) {
	withGroup(t, 3, func(t *testing.T, r *rig) {
		term := r.hosts[0].lead("a")
		for _, h := range r.hosts {
			r.isolate(h, memnet.Silent)
		}
		time.Sleep(time.Minute)
		r.setPath(r.hosts[1], r.hosts[2], memnet.Intact)
		waitfor.Spin(t, "a leader", func() (string, bool) {
			time.Sleep(10 * time.Millisecond)
			return "none", slices.ContainsFunc(r.hosts, (*host).leads)
		})
		time.Sleep(5 * tick) // the holder finds the new leader
		_, err := r.hosts[1].Renew(t.Context(), term)
		must(t, err)
	})
}

func TestRollingRestartDelaysNoRenewal(t *testing.T) {
	long.Slow(t)
	withGroup(t, 3, func(t *testing.T, r *rig) {
		voters, master := r.except(), r.client()
		k := master.keep(master.lead("a"))
		var last *host
		for i := range 5 {
			h := r.leader()
			if i%3 != 0 { // the leader then needs the voter that has just returned
				h = r.except(h, last, master)[0]
			}
			last = h
			h.stop()
			began := time.Now()
			if _, err := master.Renew(t.Context(), k.initial); err != nil || time.Since(began) > 200*time.Millisecond {
				t.Fatalf("a renewal after the stop of a voter takes %v: %v", time.Since(began), err)
			}
			time.Sleep(time.Minute) // Raft alone would now try the voter only once in 10 s
			r.start(h)
			time.Sleep(500 * time.Millisecond)
		}
		k.wantKept(t)
		r.awaitMembers(voters...)
	})
}

func TestStateStaysSmall(t *testing.T) {
	long.Slow(t)
	withGroup(t, 3, func(t *testing.T, r *rig) {
		k := r.hosts[0].keep(r.hosts[0].lead("a", "b", "c"))
		absent := r.except(r.hosts[0])[0]
		absent.stop()
		time.Sleep(180 * defaultTTL / 4)
		r.start(absent) // it needs a snapshot
		k.wantKept(t)
		for _, h := range r.hosts {
			content := h.voter.storage.get()
			text, err := json.Marshal(content)
			must(t, err)
			if state := content.replay(); len(text) > 8<<10 || state.Holder.Renewals < 180 {
				t.Errorf("the state has %d bytes after %d renewals", len(text), state.Holder.Renewals)
			}
		}
	})
}

// Each request can arrive again at any later time, because a client sends it to several voters.
func TestLateCopiesOfCommandsChangeNothing(t *testing.T) {
	a, b := named("a"), named("b")
	commands := []command{
		{Op: opAcquire, Key: 7, Revision: 1, Member: a, Replace: true, TTL: time.Second},
		{Op: opStore, Key: 7, Revision: 2, InSync: []replication.Member{a}},
		{Op: opStore, Key: 7, Revision: 3, InSync: []replication.Member{a, b}},
		{Op: opRenew, Key: 7},
		{Op: opExpire, Key: 7}, // the renewal has overtaken it
		{Op: opRelease, Key: 7},
		{Op: opAcquire, Key: 8, Revision: 5, Member: b, TTL: time.Second},
	}
	revisions := []int64{2, 3, 4, 4, 4, 5, 6}
	state := leaseState{Revision: 1}
	for i := range commands {
		for _, c := range append(commands[i:i+1:i+1], commands[:i+1]...) {
			data, err := c.encode()
			must(t, err)
			if state, _ = state.apply(data); state.Revision != revisions[i] {
				t.Fatalf("%+v after %d commands leads to %+v", c, i+1, state)
			}
		}
	}
	if state.Epoch != 2 || state.Holder.Member != b || len(state.InSync) != 2 {
		t.Errorf("the last state is %+v", state)
	}
}
