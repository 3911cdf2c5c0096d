package core

import (
	"fmt"
	"testing"
	"time"
)

// newLeaderOfThree is newLeader after both slaves have caught up.
func newLeaderOfThree(t *testing.T) *rig { return newLeader(t).connect("b c", 100, 100).forget() }

// spares returns the sets of a quorum, each with its number of spare members.
func spares(q Quorum) (text string) {
	for _, set := range q.Sets {
		text += fmt.Sprint(namesOf(set.Slaves), set.Spare)
	}
	return text
}

// Release 0.8 would wait for the whole set otherwise, and its welcome would look like that of an earlier release.
func TestEachNodeReportsThatItIsBound(t *testing.T) {
	check(t, "a leader", newLeader(t).Report().Majority, Bound)
	check(t, "a follower", newMember(t, "a b m").Report().Majority, Bound)
}

func TestSetOfThreeHasASpareMemberFromTheStart(t *testing.T) {
	check(t, "the sets", spares(newLeader(t).quorum), "bc1")
}

func TestSetShrinksOnlyWhenItsRestHasAllRecords(t *testing.T) {
	r := newLeaderOfThree(t)
	r.grow(200)
	r.connect("b c", 150, 200).step(Heard{Report{Member: member("c"), Term: term("2a"), Leaving: true}})
	r.connect("b", 150)
	check(t, "a set is stored while only the leaving member has the end", r.last["store"], nil)
	check(t, "the sets meanwhile", spares(r.quorum), "bc1b0")
	r.forget().connect("b", 200).expect("store ab")
	check(t, "the sets while it is stored", spares(r.electedQuorum()), "bc1b0")
}

// The union of both sets has a spare member, but the smaller one has none.
func TestSecondComparisonKeepsEachPossibleSet(t *testing.T) {
	r := newLeaderOfThree(t).step(Heard{Report{Member: member("c"), Term: term("2a"), Leaving: true}})
	r.connect("b", 100)
	check(t, "a set is being stored", r.last["store"] != nil, true)
	r.retake(member("b"), "")
	r.step().answer(reportOf("b", Follower, "2a"), reportOf("c", Follower, "2a"))
	r.step(Copied{Address: "b"}, Copied{Address: "c"}).connect("b c", 100, 100)
	check(t, "the sets of the next epoch", spares(r.quorum), "bc1b0bc1")
}

func TestElectionNeedsOneMoreWitnessThanSpareMembers(t *testing.T) {
	doubtful, leader := reportOf("c", Follower, "1m"), reportOf("m", Follower, "1m")
	doubtful.Evidence, leader.Led = Doubtful, term("1m")
	b, d := reportOf("b", Follower, "1m"), reportOf("d", Follower, "1m")
	for name, row := range map[string]struct {
		set      string
		lastTerm int64
		answers  []Report
		stands   bool
	}{
		"one of two":               {"a m", 1, nil, true},
		"one of three":             {"a b m", 1, nil, false},
		"two of three":             {"a b m", 1, []Report{b}, true},
		"the second is doubtful":   {"a c m", 1, []Report{doubtful}, false},
		"two of four":              {"a b d m", 1, []Report{b}, true},
		"two of five":              {"a b c d m", 1, []Report{b, doubtful}, false},
		"three of five":            {"a b c d m", 1, []Report{b, d}, true},
		"the last leader":          {"a b c d m", 1, []Report{leader}, true},
		"the leader of a past one": {"a b c d m", 2, []Report{leader}, false},
	} {
		r := newMember(t, row.set).step(watched(2, row.lastTerm, "", row.set)).answer(row.answers...).wait(time.Hour)
		check(t, name, r.last["acquire"] != nil, row.stands)
	}
}

// Voters that begin again may remember an old epoch. The leader of that epoch then need not be the last one.
func TestLastLeaderIsNoWitnessOfAnInheritedSet(t *testing.T) {
	leader := reportOf("m", Follower, "1m")
	leader.Led = term("1m")
	r := newMember(t, "a b c d m").step(watched(2, 1, "", "a b c d m")).answer(leader)
	check(t, "the evidence if the set is not inherited", r.setEvidence(), Current)
	r.attempt.inherited = true
	check(t, "the evidence", r.setEvidence(), Doubtful)
}

// The other member first saves the term, which can take longer than a current member waits for needless answers.
func TestCandidateKeepsTheLeaseForASlowWitness(t *testing.T) {
	waiting := func() *rig {
		r := newMember(t, "a b m").step(watched(2, 1, "", "a b m")).answer(reportOf("b", Follower, "1m")).grant(2)
		return r.wait(deadAfter/2 - 1)
	}
	check(t, "the role without the answer", waiting().role, Candidate)
	check(t, "the role with it", waiting().answer(reportOf("b", Follower, "2a")).role, Leader)
	check(t, "the role if it takes longer", waiting().wait(1).role, Follower)
}

func TestLeaderHasASuccessorOnlyWithEnoughWitnesses(t *testing.T) {
	r := newLeaderOfThree(t)
	r.grow(200)
	check(t, "while one slave is a little behind", r.connect("b c", 200, 150).Status().LacksSuccessor, false)
	check(t, "while the set has a dead member", r.connect("b", 200).Status().LacksSuccessor, true)
	check(t, "once it has left", r.pass(deadAfter, "b").step(Stored{Epoch: 2}).Status().LacksSuccessor, false)
}

func TestConnectedMemberThatHasNotCaughtUpIsNoSuccessor(t *testing.T) {
	r := newLeaderOfThree(t)
	r.grow(200)
	r.step().clock++
	check(t, "after it has connected again", fmt.Sprint(r.connect("b c", 200, 150).lagging()), "[c]")

	r = newLeaderOfThree(t)
	r.clock += deadAfter // both are silent, so the set keeps them
	check(t, "after DeadAfter", fmt.Sprint(r.step().lagging()), "[b c]")
}

func TestOnlyTheRefusalOfItsLostLeaderEndsThePromiseOfACandidate(t *testing.T) {
	isVoid := func(r *rig, address string) bool {
		return r.step(Answered{Address: address, Survey: r.survey, Err: ErrDown}).link.promise.void
	}
	standing := func() *rig { return newMember(t, "a b m").step(watched(2, 1, "", "a b m")) }
	check(t, "after that of the leader", isVoid(standing(), "m"), true)
	check(t, "after that of another node", isVoid(standing(), "b"), false)
	linked := standing()
	linked.log.Linked = true
	check(t, "while it still follows", isVoid(linked, "m"), false)
	check(t, "after its attempt has ended", isVoid(standing().step(watched(3, 1, "m", "a b m")), "m"), false)
}

func TestRefusedConnectionEndsThePromise(t *testing.T) {
	for err, want := range map[error]Role{ErrDown: Leader, errTest: Candidate} {
		r := newMember(t, "a m")
		r.log.Promised = r.clock + time.Second
		r.step(watched(2, 1, "", "a m"), Answered{Address: "m", Err: err}).grant(2)
		check(t, "the role after "+err.Error(), r.role, want)
	}
}

func TestHandOverWaitsForBufferedRecords(t *testing.T) {
	r := newLeader(t)
	r.log.Buffered = true
	check(t, "the role while they wait", r.step(HandOver{}).role, Leader)
	r.log.Buffered = false
	check(t, "the role afterwards", r.step().role, Follower)
}
