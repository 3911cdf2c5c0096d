package raftlease

import (
	"slices"
	"testing"
	"time"
)

// takeAddress stops a voter for good, and starts another group of some size, whose first voter has that address. The
// former group has time to call that voter before the others start.
func (r *rig) takeAddress(of *host, size int, prepare func(*host)) (second []*host) {
	of.kill()
	first := r.list
	defer func() { r.list = first }()
	r.list = nil
	for i := range size {
		h := r.addHost(r.t.TempDir())
		if i == 0 {
			h.ip = of.ip
		}
		prepare(h)
		second, r.list = append(second, h), append(r.list, h.address())
	}
	r.start(second[0])
	time.Sleep(interest)
	r.start(second[1:]...)
	r.awaitMembers(second...)
	return second
}

// withReusedAddress runs a test with two groups. The last voter of the first is down, and the second has its address.
func withReusedAddress(t *testing.T, size int, test func(_ *testing.T, _ *rig, first, second []*host)) {
	t.Helper()
	withGroup(t, 3, func(t *testing.T, r *rig) {
		first := r.except()
		first[0].lead("a", "b")
		second := r.takeAddress(first[2], size, func(*host) {})
		second[0].lead("x")
		test(t, r, first, second)
		for _, h := range second {
			h.wantSet(1, "x")
			h.wantVoters(second...)
		}
	})
}

// wantVoters checks that a process knows exactly these voters, each with a vote.
func (h *host) wantVoters(want ...*host) {
	h.r.t.Helper()
	all, err := h.Voters(h.r.t.Context())
	must(h.r.t, err)
	isMissing := func(one *host) bool {
		return !slices.ContainsFunc(all, func(v Voter) bool {
			return v.Address == one.address() && v.Votes && v.Answers == (one.Lease != nil)
		})
	}
	if len(all) != len(want) || slices.ContainsFunc(want, isMissing) {
		h.r.t.Fatalf("the voters at %s are %+v", h.address(), all)
	}
}

func TestGroupAtAReusedAddressStaysApart(t *testing.T) {
	for name, size := range map[string]int{"lone voter": 1, "three": 3, "more than the first group": 5} {
		t.Run(name, func(t *testing.T) {
			withReusedAddress(t, size, func(t *testing.T, r *rig, first, second []*host) {
				first[0].awaitFault("the voter at " + second[0].address() + " has another group")
				r.restart(func(*host) {}, first[1])
				for _, h := range []*host{first[0], first[1], r.client()} {
					h.wantSet(1, "a", "b")
					h.wantVoters(first...)
					if h.Origin() != first[0].Origin() || h.Origin() == second[0].Origin() {
						t.Errorf("the origin at %s is %q, and that of the other group %q",
							h.address(), h.Origin(), second[0].Origin())
					}
				}
			})
		})
	}
}

func TestAbsentVoterReturnsToItsOwnGroup(t *testing.T) {
	withReusedAddress(t, 3, func(_ *testing.T, r *rig, first, _ []*host) {
		first[2].ip = r.nextIP()
		r.list = append(slices.Clone(r.list), first[2].address())
		r.start(first[2])
		r.awaitMembers(first...)
		first[2].wantSet(1, "a", "b")
	})
}

// The only voter that answers at the other addresses of its list is that of the second group.
func TestVoterDoesNotTakeTheGroupAtOneAddressOfItsList(t *testing.T) {
	for name, change := range map[string]func(*host){
		"with its state": func(*host) {}, "restored backup": (*host).copyFiles, "new disk": (*host).wipe,
	} {
		t.Run(name, func(t *testing.T) {
			withReusedAddress(t, 3, func(t *testing.T, r *rig, first, _ []*host) {
				first[0].stop()
				r.restart(change, first[1])
				first[1].wantNoService("its own group has no majority")
				first[1].stop()
				r.start(first[0])
				first[0].wantNoService("its own group has no majority")
			})
		})
	}
}

func TestRecoveryLeavesOutTheVoterOfAnotherGroup(t *testing.T) {
	withReusedAddress(t, 3, func(t *testing.T, r *rig, first, _ []*host) {
		origin := first[0].Origin()
		r.restart((*host).wipe, first[1])
		first[1].wantNoService("the seat of the third voter is empty")
		must(t, r.client().Recover(t.Context()))
		r.awaitMembers(first[:2]...)
		if first[1].wantSet(1, "a", "b"); first[1].Origin() != origin {
			t.Errorf("the origin is %q, want %q", first[1].Origin(), origin)
		}
	})
}

// The new voter waits for the rest of its list, while the first group looks for a voter to fill its last seat.
func TestVoterThatWaitsForAnotherGroupNeitherHealsNorRecoversTheFirst(t *testing.T) {
	withGroup(t, 3, func(t *testing.T, r *rig) {
		survivor, reused, list := r.hosts[0], r.hosts[2], r.list
		survivor.lead("a", "b")
		partner := r.addHost(t.TempDir())
		r.list = []string{reused.address(), partner.address()}
		r.restart((*host).wipe, reused)
		r.list = list
		r.restart((*host).wipe, r.hosts[1])
		survivor.wantNoService("the seat of the third voter is empty")
		must(t, survivor.Recover(t.Context()))
		survivor.wantVoters(r.hosts[:2]...)

		r.list = []string{reused.address(), partner.address()}
		r.start(partner)
		r.awaitMembers(reused, partner)
		reused.wantSet(0)
		survivor.wantSet(1, "a", "b")
	})
}

func TestCopiesOfAGroupAtOneOfItsAddressesStayApart(t *testing.T) {
	withGroup(t, 3, func(t *testing.T, r *rig) {
		first := r.except()
		first[0].lead("a", "b")
		time.Sleep(time.Second)
		backups := []files{first[2].backup(), first[0].backup(), first[1].backup()}
		second := r.takeAddress(first[2], 3, func(h *host) {
			h.overwrite(backups[0])
			backups = backups[1:]
		})
		second[0].lead("x")
		first[0].wantSet(1, "a", "b")
		first[0].wantVoters(first...)
		second[0].wantVoters(second...)
	})
}

func TestRecoveredCopyReplacesOnlyTheOriginalsThatItLists(t *testing.T) {
	for name, listed := range map[string]int{"staging system": 1, "restored group": 3} {
		t.Run(name, func(t *testing.T) {
			withGroup(t, 3, func(t *testing.T, r *rig) {
				restored, others, list := r.hosts[0], r.hosts[1:], r.list
				restored.lead("a", "b")
				time.Sleep(time.Second)
				for _, h := range others {
					h.stop()
				}
				r.list = list[:listed]
				r.restart((*host).copyFiles, restored)
				must(t, restored.Recover(t.Context()))
				restored.lead("x")

				r.list = list
				r.start(others...)
				time.Sleep(interest)
				if restored.wantSet(2, "x"); listed == 1 {
					others[0].wantSet(1, "a", "b")
				} else {
					others[0].wantSet(2, "x")
				}
			})
		})
	}
}

func TestNewVotersThatListOnlyOneMemberCanBeAdded(t *testing.T) {
	withGroup(t, 3, func(t *testing.T, r *rig) {
		member := r.except(r.leader())[0]
		member.lead("a")
		added := []*host{r.addHost(t.TempDir()), r.addHost(t.TempDir())}
		r.list = []string{member.address(), added[0].address(), added[1].address()}
		r.start(added...)
		for _, h := range added {
			must(t, member.AddVoter(t.Context(), h.address()))
			h.wantSet(1, "a")
		}
		r.awaitMembers(r.hosts...)
	})
}
