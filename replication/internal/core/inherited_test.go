package core

import (
	"slices"
	"strings"
	"testing"
)

// inherited returns a vacant lease of the epoch 1 with an inherited set.
func inherited(revision int64, set string) Watched {
	w := watched(revision, 1, "", set)
	w.Inherited = true
	return w
}

// remembering returns the report of a current follower in a term that remembers some nodes.
func remembering(name, t, others string) Report {
	r := reportOf(name, Follower, t)
	r.Slaves, r.Acks = map[string]string{}, 1
	for _, m := range members(others) {
		r.Slaves[m.Name] = m.Address
	}
	return r
}

// newHeir returns a current member of the inherited set a and b that has just been elected. b has answered.
func newHeir(t *testing.T) *rig {
	r := newMember(t, "a b").step(inherited(2, "a b")).expect("ask b")
	r.answer(remembering("b", "1m", "a")).expect("acquire").grant(2).answer(remembering("b", "2a", "a"))
	check(t, "the role while other nodes can connect", r.wait(2*retryInterval-1).role, Candidate)
	check(t, "the role", r.wait(1).role, Leader)
	return r.forget()
}

func TestInheritedSetNeedsAllKnownNodes(t *testing.T) {
	r := newMember(t, "a b").step(Listed{map[string]string{"c": "c"}}).forget()
	r.step(inherited(2, "a b")).expect("ask b, ask c")
	r.answer(remembering("b", "1m", "a d")).expect("ask d").miss("c d").expect("")
	if status := r.Status().Waiting; !strings.Contains(status, `start "c" and "d", or force`) {
		t.Errorf("the status does not name the missing nodes and force: %s", status)
	}
	r.answer(remembering("c", "1m", "")).expect("")
	r.step(Answered{Address: "d", Report: remembering("x", "1m", "")}).expect("") // it has the address of d
	r.step(Answered{Address: "d", Report: remembering("d", "1m", "")}).expect("acquire")
}

func TestInheritedSetDoesNotNeedRemovedNodes(t *testing.T) {
	b := remembering("b", "1m", "a d")
	b.Removals = Removals{Term: 1, Changes: 2, Nodes: []Removed{{Name: "c"}, {Name: "d"}}}
	r := newMember(t, "a b c").step(inherited(2, "a b c")).expect("ask b, ask c")
	r.answer(b).miss("c").expect("save, acquire")
}

func TestRunningElectionLearnsThatTheSetIsInherited(t *testing.T) {
	r := newAcquirer(t).step(inherited(3, "a b"), Acquired{Err: ErrLeaseTaken}).miss("b")
	r.wait(retryInterval).step().miss("b").wait(patience)
	check(t, "it asks for the lease without an answer", slices.Contains(r.did, "acquire"), false)

	s := slaveState()
	s.Doubt = "some"
	r = newRig(t, Config{Elected: true}, s).step(watched(1, 1, "", "a b")).miss("b").forget()
	r.step(inherited(2, "a c")).expect("ask c")
}

func TestLeaderIsElectedAgainWithAnInheritedSet(t *testing.T) {
	r := newPairLeader(t).step(inherited(3, "a b")).expect("renew")
	r.step(Renewed{Lease: Lease{Epoch: 2}, Err: ErrLeaseLost}).expect("follow, release, ask b")
	r.answer(remembering("b", "2a", "a")).step(Released{}).expect("ask b")
	r.answer(remembering("b", "2a", "a")).expect("acquire")
}

func TestWinnerStoresAnInheritedSetWhenItsMembersHaveTheLog(t *testing.T) {
	r := newHeir(t).connect("b", 99).expect("")
	r.connect("b", 100).expect("store ab")
	r.step(Stored{Epoch: 2}).expect("require, open")
	check(t, "a member stays eligible from then on", slices.Contains(r.wait(deadAfter).did, "store a"), false)

	// A member that stays away may lack confirmed records, so it does not stay eligible.
	check(t, "a set without it", slices.Contains(newHeir(t).wait(deadAfter).did, "store a"), true)
}

func TestMemberOfAnInheritedSetShowsItsAddressToNodesThatHaveMoved(t *testing.T) {
	moved := inherited(2, "a b")
	moved.InSync[0].Address = "former"
	newMember(t, "a b").step(moved).miss("b").expect("ask b, acquire")

	r := newMember(t, "a b").step(inherited(2, "a b")).miss("b").wait(deadAfter*3/2 - 1).miss("b").forget()
	r.wait(1).expect("acquire").grant(2).miss("b").wait(2 * retryInterval)
	check(t, "it releases the lease", r.last["release"] != nil && r.role == Follower, true)
	if err := r.Status().Unelected; err == nil || !strings.Contains(err.Error(), `start "b", or force`) {
		t.Errorf("the status does not name the missing node and force: %v", err)
	}
}

func TestForcedPromotionAsksAllKnownNodesOfAnInheritedSet(t *testing.T) {
	r := newMember(t, "b").step(inherited(2, "b"), Promote{Force: true}).expect("ask b")
	r.answer(remembering("b", "1m", "c")).expect("ask c").miss("c").expect("acquire")
}

func TestSecondComparisonStillDistrustsAnInheritedSet(t *testing.T) {
	r, b := newHeir(t), remembering("b", "2a", "a")
	b.Log = History{Epochs: r.disk.Epochs, End: 400}
	r.step(Joining{b}).miss("b").wait(2 * retryInterval)
	check(t, "it gives up the lease", r.last["release"] != nil && r.role == Follower, true)
}

// The real set may have had a third member, which has not confirmed the end of this log.
func TestInheritedPairDoesNotShowItsUnconfirmedEnd(t *testing.T) {
	w := welcome("1m")
	w.Policy.Cached = true
	r := newRig(t, Config{Elected: true, Acks: 1}, slaveState()).step(watched(1, 1, "m", "a m"), w)
	r.log.End, r.log.Whole = 150, 150
	r.step(inherited(2, "a m")).answer(remembering("m", "1m", "a")).grant(2).answer(remembering("m", "2a", "a"))
	check(t, "the role", r.wait(2*retryInterval).role, Leader)
	check(t, "the end that it shows", r.disk.Policy.Shown, 100)
}
