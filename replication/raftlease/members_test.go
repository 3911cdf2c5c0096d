package raftlease

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

func wantError(t *testing.T, err error, part string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), part) {
		t.Fatalf("the error is %v, want one with %q", err, part)
	}
}

func (h *host) awaitFault(part string) {
	h.r.t.Helper()
	waitfor.Equal(h.r.t, "a fault with "+part, true, func() bool {
		time.Sleep(time.Second)
		err := h.Fault()
		return err != nil && strings.Contains(err.Error(), part)
	})
}

func TestFirstStartWaitsForAllVoters(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, r *rig) {
		r.start(r.hosts[:2]...)
		r.hosts[0].wantNoService("the third may have a state")
		_, err := r.hosts[0].Watch(t.Context(), 0)
		wantError(t, err, "all of them must run, with the same list; "+r.list[2])
		r.start(r.hosts[2])
		began := time.Now()
		if r.hosts[0].wantSet(0); time.Since(began) > 2*time.Second {
			t.Errorf("the first answer takes %v", time.Since(began))
		}
	})
}

func TestOneAddressIsEnoughToListAllVoters(t *testing.T) {
	withGroup(t, 3, func(t *testing.T, r *rig) {
		r.list = r.list[:1]
		for range 50 {
			tool := r.client()
			all, err := tool.Voters(t.Context())
			if len(all) != 3 || slices.ContainsFunc(all, func(v Voter) bool { return !v.Answers }) {
				t.Fatalf("the voters are %+v: %v", all, err)
			}
			tool.stop()
		}
	})
}

func TestVotersWithDifferentListsFoundNoGroup(t *testing.T) {
	inBubble(t, 4, func(_ *testing.T, r *rig) {
		all := r.list
		r.list = all[:3]
		r.start(r.hosts[:2]...)
		r.list = all[1:]
		r.start(r.hosts[2:]...)
		r.hosts[0].wantNoService("the lists differ")
		r.hosts[3].wantNoService("the lists differ")
	})
}

// amnesias make a stopped voter forget what has happened since a moment. Each returns the function for that moment.
var amnesias = map[string]func(h *host) (forget func()){
	"new disk": func(h *host) func() { return h.wipe },
	"restored backup": func(h *host) func() {
		backup := h.backup()
		return func() {
			h.wipe()
			h.overwrite(backup)
		}
	},
	"backup written over the files": func(h *host) func() {
		backup := h.backup()
		return func() { h.overwrite(backup) }
	},
	"snapshot of the volume": func(h *host) func() {
		content := h.voter.storage.get()
		return func() { h.rollBack(content) }
	},
	"corrupt files": func(h *host) func() {
		return func() {
			backup := h.backup()
			backup["voter.0"][100] ^= 1
			backup["voter.1"][200] ^= 1
			h.overwrite(files{"voter.0": backup["voter.0"], "voter.1": backup["voter.1"]})
		}
	},
}

// Only a and b have the removal of a node from the set. If b voted for c after it has forgotten, that node could lead.
func TestVoterThatHasForgottenDoesNotVote(t *testing.T) {
	for name, remember := range amnesias {
		t.Run(name, func(t *testing.T) {
			withGroup(t, 3, func(t *testing.T, r *rig) {
				a := r.leader()
				b, c := r.except(a)[0], r.except(a)[1]
				a.lead("x", "y")
				forget, old := remember(b), b.id()
				r.setPath(a, c, memnet.Reset)
				if name != "snapshot of the volume" { // which only a voter can notice that has seen how far b was
					r.setPath(b, c, memnet.Reset)
				}
				a.lead("x")
				time.Sleep(2 * pollHold)
				a.kill()
				b.stop()
				forget()
				r.setPath(b, c, memnet.Intact)
				r.start(b)
				c.wantNoService("only one voter remembers")

				r.setPath(a, c, memnet.Intact)
				r.start(a)
				r.awaitMembers(a, b, c)
				if b.id() == old {
					t.Error("the voter has kept its ID")
				}
				a.kill()
				c.wantSet(2, "x")
			})
		})
	}
}

func TestVoterKeepsItsIDIfOneFileIsCorrupt(t *testing.T) {
	for _, name := range []string{"voter.0", "voter.1"} {
		withGroup(t, 1, func(t *testing.T, r *rig) {
			h := r.hosts[0]
			h.lead("a", "b")
			id := h.id()
			h.stop()
			must(t, os.WriteFile(filepath.Join(h.dir, "warmlog", name), []byte("{\"version\":1,"), 0o644))
			r.start(h)
			if h.wantSet(1, "a", "b"); h.id() != id {
				t.Errorf("the voter has a new ID without %s", name)
			}
		})
	}
}

func TestRestoredVoterIsReplacedAtAnotherAddress(t *testing.T) {
	withGroup(t, 3, func(_ *testing.T, r *rig) {
		h := r.hosts[2]
		h.stop()
		backup := h.backup()
		h.wipe()
		h.overwrite(backup)
		h.ip = r.nextIP()
		r.list[2] = h.address()
		r.start(h)
		r.awaitMembers(r.hosts...)
	})
}

func TestRestartedVotersCompleteAReplacement(t *testing.T) {
	withGroup(t, 3, func(_ *testing.T, r *rig) {
		r.beginReplacement()
		for _, h := range r.hosts {
			h.kill()
		}
		r.start(r.hosts...)
		r.awaitMembers(r.hosts...)
	})
}

// No voter has noted the address of the first successor, so the second one cannot take its place.
func TestSuccessorThatVanishesAtOnceDoesNotStayAMember(t *testing.T) {
	withGroup(t, 3, func(_ *testing.T, r *rig) {
		replaced := r.beginReplacement()
		replaced.kill()
		replaced.wipe()
		r.start(replaced)
		r.awaitMembers(r.hosts...)
	})
}

// beginReplacement empties a voter, and returns it as soon as its successor is a member without a vote.
func (r *rig) beginReplacement() *host {
	leader := r.leader()
	replaced := r.except(leader)[0]
	replaced.stop()
	replaced.wipe()
	r.start(replaced)
	waitfor.Spin(r.t, "a member without a vote", func() (members, bool) {
		time.Sleep(time.Millisecond)
		all := leader.voter.card().Members
		return all, len(all) == 4
	})
	return replaced
}

func TestCopyOfARunningVoterGetsNoVote(t *testing.T) {
	withGroup(t, 3, func(t *testing.T, r *rig) {
		voters, clone := r.except(), r.addHost(t.TempDir())
		clone.overwrite(voters[0].backup())
		r.start(clone)
		clone.awaitFault("has no vote")
		r.awaitMembers(voters...)
	})
}

func TestVotersKeepTheSetIfAllTheirFilesWereCopied(t *testing.T) {
	withGroup(t, 3, func(t *testing.T, r *rig) {
		r.hosts[0].lead("a", "b")
		for _, h := range r.hosts {
			h.stop()
			backup := h.backup()
			h.dir = t.TempDir()
			h.overwrite(backup)
		}
		r.start(r.hosts...)
		r.awaitMembers(r.hosts...)
		r.hosts[0].wantSet(1, "a", "b")
	})
}

func TestVotersReturnAtOtherAddresses(t *testing.T) {
	moves := map[string]func(r *rig){
		"new": func(r *rig) {
			for i, h := range r.hosts {
				h.ip = r.nextIP()
				r.list[i] = h.address()
			}
		},
		"swapped": func(r *rig) { r.hosts[0].ip, r.hosts[1].ip = r.hosts[1].ip, r.hosts[0].ip },
	}
	for name, move := range moves {
		t.Run(name, func(t *testing.T) {
			withGroup(t, 3, func(t *testing.T, r *rig) {
				r.hosts[0].lead("a", "b")
				var ids []voterID
				for _, h := range r.hosts {
					ids = append(ids, h.id())
					h.stop()
				}
				move(r)
				r.start(r.hosts...)
				r.awaitMembers(r.hosts...)
				r.hosts[0].wantSet(1, "a", "b")
				if !slices.EqualFunc(r.hosts, ids, func(h *host, id voterID) bool { return h.id() == id }) {
					t.Error("a voter has a new ID")
				}
			})
		})
	}
}

// The client knows only the first addresses, and no voter is left at any of them.
func TestVotersMoveOneByOneUnderARunningTerm(t *testing.T) {
	withGroup(t, 3, func(t *testing.T, r *rig) {
		voters, master := r.except(), r.client()
		k := master.keep(master.lead("a"))
		for i, h := range voters {
			h.stop()
			h.ip = r.nextIP()
			r.list[i] = h.address()
			r.start(h)
			r.awaitMembers(voters...)
		}
		time.Sleep(2 * interest)
		k.wantKept(t)
	})
}

func TestVotersAreAddedAndRemovedUnderARunningTerm(t *testing.T) {
	withGroup(t, 1, func(t *testing.T, r *rig) {
		first, master := r.hosts[0], r.client()
		k := master.keep(master.lead("a"))
		wantError(t, master.RemoveVoter(t.Context(), first.address()), "no majority")
		wantError(t, master.AddVoter(t.Context(), "10.0.0.99:1"), "no voter answers at 10.0.0.99:1")
		wantError(t, master.RemoveVoter(t.Context(), "10.0.0.99:1"), "no member")
		var added []*host
		for range 3 {
			h := r.addHost(t.TempDir())
			r.list = append(r.list, h.address())
			r.start(h)
			added = append(added, h)
		}
		added[0].awaitFault("has no vote")
		var callers sync.WaitGroup
		for i := range 64 {
			callers.Go(func() {
				if err := master.AddVoter(t.Context(), added[i%3].address()); err != nil {
					t.Error(err)
				}
			})
		}
		callers.Wait()
		r.awaitMembers(append(added, first)...)
		must(t, added[0].Fault())

		must(t, master.RemoveVoter(t.Context(), string(first.id()))) // it has been the leader
		first.stop()
		r.start(first) // with its former flags
		first.awaitFault("has no vote")
		r.awaitMembers(added...)
		first.wantSet(1, "a")

		added[0].kill()
		master.awaitFault("is silent, so start or remove it")
		wantError(t, master.RemoveVoter(t.Context(), added[1].address()), "no majority")
		must(t, master.RemoveVoter(t.Context(), added[0].address()))
		must(t, master.Fault())
		must(t, master.AddVoter(t.Context(), first.address()))
		r.awaitMembers(first, added[1], added[2])
		k.wantKept(t)
	})
}

func TestRecoveryBeginsAgainWithTheSurvivors(t *testing.T) {
	withGroup(t, 3, func(t *testing.T, r *rig) {
		a, b, c := r.hosts[0], r.hosts[1], r.hosts[2]
		tool := r.client()
		a.lead("x", "y")
		wantError(t, tool.Recover(t.Context()), "a majority of the voters answers")
		time.Sleep(time.Second)
		for _, h := range []*host{a, b, c} {
			h.kill()
		}
		b.wipe()
		r.start(a, b) // a does not know which of its entries are committed
		_, err := tool.Watch(t.Context(), 0)
		wantError(t, err, "no majority of the voters answers")
		must(t, tool.Recover(t.Context()))
		r.awaitMembers(a, b)
		tool.wantSet(1, "x", "y")

		r.start(c)
		c.awaitFault("has no vote")
		must(t, tool.AddVoter(t.Context(), c.address()))
		r.awaitMembers(a, b, c)
	})
}

func TestRecoveryWaitsForTheTTLOfTheMaster(t *testing.T) {
	withGroup(t, 3, func(t *testing.T, r *rig) {
		master := r.addHost("")
		o := master.options()
		o.TTL = time.Minute
		master.open(o)
		term := master.lead("a")
		time.Sleep(time.Second)
		r.hosts[1].kill()
		r.hosts[2].kill()
		time.Sleep(time.Second)
		must(t, r.hosts[0].Recover(t.Context()))
		if time.Now().Before(term.Until) {
			t.Errorf("the voters begin again %v before the term ends", time.Until(term.Until))
		}
	})
}

func TestMasterKeepsItsTermThroughARecovery(t *testing.T) {
	withGroup(t, 3, func(t *testing.T, r *rig) {
		a := r.hosts[0]
		k := a.keep(a.lead("x", "y"))
		time.Sleep(time.Second)
		r.hosts[1].kill()
		r.hosts[2].kill()
		time.Sleep(time.Second)
		must(t, a.Recover(t.Context()))
		k.wantKept(t)
	})
}

func TestFormerMajorityGivesWayToARecoveredGroup(t *testing.T) {
	withGroup(t, 3, func(t *testing.T, r *rig) {
		a := r.leader()
		b, c := r.except(a)[0], r.except(a)[1]
		a.lead("x", "y")
		r.isolate(c, memnet.Reset)
		a.awaitVacancy()
		unseen := a.lead("y")
		a.kill()
		b.kill()
		must(t, c.Recover(t.Context()))
		if time.Now().Before(unseen.Until) {
			t.Error("the new group works while a term of the lost one lasts")
		}
		c.awaitVacancy()
		c.lead("z")

		r.isolate(c, memnet.Intact)
		r.start(a, b)
		a.awaitFault("has no vote")
		b.wantSet(2, "z")
		r.awaitMembers(c)
	})
}

func TestVoterOfAnotherGroupIsIgnoredAndNamed(t *testing.T) {
	withGroup(t, 3, func(t *testing.T, r *rig) {
		stray, list := r.hosts[0], r.list
		stray.lead("a")
		stray.stop()
		stray.wipe()
		r.list = list[:1]
		r.start(stray)
		stray.wantSet(0)
		r.list = list
		client := r.client()
		client.awaitFault("the voter at " + stray.address() + " has another group")
		client.wantSet(1, "a")
		stray.wantSet(0)
		wantError(t, client.AddVoter(t.Context(), stray.address()), "empty its directory")

		r.restart(func(*host) {}, stray) // with the list of the others
		stray.awaitFault("has another group")
		stray.wantSet(1, "a")
	})
}
