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
	r.wait(2 * retryInterval)
	check(t, "the role", r.role, Leader)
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
