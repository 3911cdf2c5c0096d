package core

import (
	"errors"
	"fmt"
	"testing"
	"time"
)

// connectAs is connect for slaves whose hellos have one stage of majorities.
func (r *rig) connectAs(stage Majority, names string, held ...int64) *rig {
	r.log.Slaves = nil
	for i, m := range members(names) {
		s := Slave{Member: m, Held: held[i], Since: r.clock, Heard: r.clock, Majority: stage}
		r.log.Slaves = append(r.log.Slaves, s)
	}
	return r.step()
}

func reportAs(stage Majority, name string) Report {
	r := reportOf(name, Follower, "2a")
	r.Majority = stage
	return r
}

// newBoundLeader is newLeader with one spare member.
func newBoundLeader(t *testing.T) *rig {
	r := newLeader(t).connectAs(Aware, "b c", 100, 100).expect("save, ask b, ask c")
	return r.answer(reportAs(Bound, "b"), reportAs(Bound, "c")).forget()
}

// spares returns the sets of a quorum, each with its number of spare members.
func spares(q Quorum) (text string) {
	for _, set := range q.Sets {
		text += fmt.Sprint(namesOf(set.Slaves), set.Spare)
	}
	return text
}

func TestLeaderWaitsForAllUntilEachStoreIsBound(t *testing.T) {
	r := newLeader(t).connectAs(Aware, "b", 100)
	check(t, "bound while a member is away", r.disk.Bound, false)
	r.connectAs(Aware, "b c d", 100, 100, -1)
	check(t, "bound with all members", r.disk.Bound, true)
	check(t, "before the answers", spares(r.quorum), "bc0")
	r.answer(reportAs(Bound, "b"), reportAs(Aware, "c")).forget()
	check(t, "while one has not saved it", spares(r.quorum), "bc0")
	r.wait(retryInterval).expect("ask c").answer(reportAs(Bound, "c"))
	check(t, "after all have", spares(r.quorum), "bc1")
	check(t, "after one was restored", spares(r.step(Heard{reportAs(Aware, "b")}).quorum), "bc0")
	check(t, "after its welcome", spares(r.connectAs(Bound, "b c", 100, 100).quorum), "bc1")
}

func TestLeaderShutsOutNoSlaveThatFollowsIt(t *testing.T) {
	r := newLeader(t)
	r.log.Slaves[0].Majority, r.log.Slaves[1].Majority = Aware, Aware
	r.log.Slaves = append(r.log.Slaves, Slave{Member: member("d"), Held: -1})
	check(t, "bound beside a slave of release 0.7", r.step().disk.Bound, false)

	pair := leaderOver(t, Config{}, Policy{}, "b").connectAs(Aware, "b", 100)
	check(t, "a pair is bound", pair.disk.Bound, false)
	pair.wait(retryInterval).expect("")
}

// A slave saves the mark of its welcome before its first acknowledgement. Until then it can go back to release 0.7.
func TestSlaveIsBoundFromItsFirstAcknowledgement(t *testing.T) {
	r := newBoundLeader(t).step(Heard{reportAs(Aware, "b")})
	check(t, "before it", r.connectAs(Bound, "b c", -1, 100).isBound(member("b")), false)
	check(t, "after that of an empty log", r.connectAs(Bound, "b c", 0, 100).isBound(member("b")), true)
}

func TestLeaderRemembersOnlyItsMembersAndSlavesAsBound(t *testing.T) {
	r := newBoundLeader(t).step(Heard{reportAs(Bound, "e")})
	check(t, "after the report of another node", namesOf(r.lead.bound), "bc")
	r.connectAs(Bound, "b c d", 100, 100, 0).connectAs(Bound, "b c e", 100, 100, 0)
	check(t, "after a slave has replaced another one", namesOf(r.lead.bound), "bce")
}

func TestBoundLeaderRefusesRelease07(t *testing.T) {
	r := newBoundLeader(t).step(Joining{reportAs(Unaware, "d")})
	refusal, _ := r.last["refuse"].(Refuse)
	check(t, "the refusal", errors.Is(refusal.Err, ErrUnaware), true)
	r.connectAs(Aware, "b c d", 100, 100, 100)
	check(t, "the sets with a slave that is not bound yet", spares(r.quorum), "bc1")
}

func TestFollowerSavesTheMarkOfAReportOrWelcome(t *testing.T) {
	w := welcome("1m")
	w.Bound = true
	check(t, "after a welcome", newMember(t, "a b m").step(w).disk.Bound, true)
	check(t, "after a report", newMember(t, "a b m").step(Heard{reportAs(Bound, "b")}).Report().Majority, Bound)
	check(t, "after another one", newMember(t, "a b m").step(Heard{reportAs(Aware, "b")}).Report().Majority, Aware)
	b := reportOf("b", Follower, "1m")
	b.Majority = Bound
	r := newMember(t, "a b m").step(w).forget().step(Heard{b}).expect("")
	check(t, "after a later welcome without it", r.step(welcome("1m")).disk.Bound, true)
}

// The simulator would otherwise try upgrades without a node that elects like release 0.7.
func TestUnawareNodeNeedsNoSecondWitness(t *testing.T) {
	r := newRig(t, Config{Elected: true, Acks: 1, Unaware: true}, slaveState())
	r.step(watched(1, 1, "m", "a b m"), welcome("1m"), watched(2, 1, "", "a b m"))
	check(t, "it stands", r.last["acquire"] != nil, true)
	check(t, "its report", r.Report().Majority, Unaware)
}

func TestSetShrinksOnlyWhenItsRestHasAllRecords(t *testing.T) {
	r := newBoundLeader(t)
	r.grow(200)
	r.connectAs(Bound, "b c", 150, 200).step(Heard{Report{Member: member("c"), Term: term("2a"), Leaving: true}})
	r.connectAs(Bound, "b", 150)
	check(t, "a set is stored while only the leaving member has the end", r.last["store"], nil)
	check(t, "the sets meanwhile", spares(r.quorum), "bc1b0")
	r.forget().connectAs(Bound, "b", 200).expect("store ab")
	check(t, "the sets while it is stored", spares(r.electedQuorum()), "bc1b0")
}

// The union of both sets has a spare member, but the smaller one has none.
func TestSecondComparisonKeepsEachPossibleSet(t *testing.T) {
	r := newBoundLeader(t).step(Heard{Report{Member: member("c"), Term: term("2a"), Leaving: true}})
	r.connectAs(Bound, "b", 100)
	check(t, "a set is being stored", r.last["store"] != nil, true)
	r.retake(member("b"), "")
	r.step().answer(reportAs(Bound, "b"), reportAs(Bound, "c"))
	r.step(Copied{Address: "b"}, Copied{Address: "c"}).connectAs(Bound, "b c", 100, 100)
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
	r := newBoundLeader(t)
	r.grow(200)
	check(t, "while one slave is a little behind", r.connect("b c", 200, 150).Status().LacksSuccessor, false)
	check(t, "while the set has a dead member", r.connect("b", 200).Status().LacksSuccessor, true)
	check(t, "once it has left", r.pass(deadAfter, "b").step(Stored{Epoch: 2}).Status().LacksSuccessor, false)
}

func TestConnectedMemberThatHasNotCaughtUpIsNoSuccessor(t *testing.T) {
	r := newBoundLeader(t)
	r.grow(200)
	r.step().clock++
	check(t, "after it has connected again", fmt.Sprint(r.connect("b c", 200, 150).lagging()), "[c]")

	r = newBoundLeader(t)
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
