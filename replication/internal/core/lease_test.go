package core

import (
	"errors"
	"fmt"
	"testing"
	"time"
)

// expectAfter checks that the core does nothing for some time, and what it does at its end.
func (r *rig) expectAfter(d Time, want string) *rig {
	r.t.Helper()
	return r.wait(d - 1).expect("").wait(1).expect(want)
}

// newAcquirer returns a member of the set a and b whose request for the lease is running.
func newAcquirer(t *testing.T) *rig {
	return newMember(t, "a b").step(watched(2, 1, "", "a b")).expect("ask b, acquire")
}

// newPairLeader returns the leader of the term 2a, whose in-sync set is a and b.
func newPairLeader(t *testing.T) *rig {
	r := newAcquirer(t).answer(reportOf("b", Follower, "1m")).grant(2).answer(reportOf("b", Follower, "2a"))
	return r.forget().connect("b", 100).expect("open")
}

// newLoneLeader returns the leader of the term 2a, which is the only member and waits for no slave.
func newLoneLeader(t *testing.T) *rig {
	r := newRig(t, Config{Elected: true, Init: true}, State{ID: "ida"}).step(watched(1, 1, "", ""))
	r.grant(2).wait(2 * retryInterval)
	check(t, "the role", r.role, Leader)
	return r.forget()
}

func TestLeaseOfAnEarlierRunIsVacant(t *testing.T) {
	r := newRig(t, Config{Elected: true}, masterState()).step().forget()
	r.step(watched(1, 2, "a", "a")).expect("acquire")

	r = newLeader(t).step(watched(3, 2, "a", "a b c"), Renewed{Lease: Lease{Epoch: 2}, Err: ErrLeaseLost})
	r.expect("follow, release, ask b, ask c") // it does not follow itself
}

func TestRepeatedStateOfTheLeaseChangesNothing(t *testing.T) {
	newLeader(t).step(watched(2, 1, "", "a b c")).expect("")
}

func TestNodeFollowsTheElectedLeader(t *testing.T) {
	newLeader(t).step(watched(3, 3, "m", "a b m")).expect("release, follow m") // whom it has followed before
	newMember(t, "a m").step(watched(2, 1, "m", "a b m")).expect("")

	r := newMember(t, "a b m")
	r.step(Failed{State: r.disk, Err: errTest}).expect("stand")
	r.step(watched(2, 2, "b", "a b m")).expectAfter(idleInterval, "follow b")
}

func TestSurveyEndsWhenTheLeaseLosesItsData(t *testing.T) {
	s := slaveState()
	s.Doubt = "some"
	r := newRig(t, Config{Elected: true}, s).step(watched(1, 1, "", "a b")).wait(deadAfter).forget()
	r.step(watched(2, 0, "", "")).answer(reportOf("b", Follower, "1m")).expect("")
}

func TestOldStateOfTheLeaseDoesNotHideAPossibleSet(t *testing.T) {
	r := newLeader(t).connect("b c d", 100, 100, 100).expect("require, save, store abcd")
	r.step(watched(3, 2, "a", "a b"), Stored{Epoch: 2, Err: errTest})
	check(t, "the members that records wait for", needed(r.quorum), "bcd")
}

func TestCandidateKeepsItsLease(t *testing.T) {
	r := newMember(t, "a m")
	r.log.Promised = r.clock + 2*leaseTTL
	r.step(watched(2, 1, "", "a m")).grant(2).forget().step(watched(3, 2, "a", "a m"))
	r.expectAfter(leaseTTL/4, "renew")
	r.step(Renewed{Lease: Lease{Epoch: 2, Until: r.clock + leaseTTL}}).expect("")
	r.wait(leaseTTL + deadAfter - 1).expect("renew").wait(1).expect("follow, release")
}

func TestWhoDoesNotStand(t *testing.T) {
	for name, prepare := range map[string]func(*rig){
		"a node that leaves":          func(r *rig) { r.step(Leave{}) },
		"one whose store has failed":  func(r *rig) { r.log.Failed = errTest },
		"one that cannot save a term": func(r *rig) { r.step(Failed{State: r.disk, Err: errTest}) },
	} {
		t.Run(name, func(t *testing.T) {
			r := newMember(t, "a b")
			prepare(r)
			r.forget().step(watched(2, 1, "", "a b")).expect("")
		})
	}
}

func TestNodeStandsAgainWhenItsLastRequestHasEnded(t *testing.T) {
	r := newPairLeader(t).step(Renewed{Lease: Lease{Epoch: 2}, Err: ErrLeaseLost}).expect("follow, release, ask b")
	r.answer(reportOf("b", Follower, "2a")).step(watched(3, 2, "", "a b")).expect("")
	r.step(Released{}).expect("ask b, acquire")

	// The answer may be a lease whose set was replaced.
	r = newMember(t, "a b")
	r.log.Full = true
	r.step(watched(2, 1, "", "a b"), Promote{Force: true}).miss("b").expect("ask b, acquire")
	r.step(Cancel{Err: errTest}).wait(hesitation).expect("fail").grant(2).expect("release")

	newAcquirer(t).step(Acquired{Err: ErrLeaseTaken}).expectAfter(retryInterval, "acquire")
}

func TestFollowerLeavesAVacantLeaseToItsLeader(t *testing.T) {
	linked := func(promise Time) *rig {
		r := newMember(t, "a m").wait(time.Minute)
		r.log.Linked, r.log.Promised = true, r.clock+promise
		return r.step(watched(2, 1, "", "a m"))
	}
	linked(time.Second).expectAfter(time.Second, "ask m, acquire")
	linked(time.Hour).wait(time.Second).step(watched(3, 1, "", "a m")).
		expectAfter(deadAfter*3/2-time.Second, "ask m, acquire")
}

func TestFullMemberLetsOthersStandFirst(t *testing.T) {
	full := func(set string) *rig {
		r := newMember(t, set).wait(time.Minute)
		r.log.Full = true
		return r.step(watched(2, 1, "", set))
	}
	full("a b").expectAfter(hesitation, "ask b, acquire")
	full("a").expect("acquire")
}

func TestGraceOfAnElectionBeginsWhenTheNodeFirstStands(t *testing.T) {
	s := masterState()
	s.Mount = "another"
	r := newRig(t, Config{Elected: true}, s).step(watched(1, 2, "", "a b")).wait(time.Second)
	r.step(watched(2, 3, "", "a b")).miss("b").wait(r.grace() - time.Second - 1)
	check(t, "a request within the grace", r.last["acquire"], nil)
	r.forget().wait(1).expect("acquire")
}

func TestLeaseThatIsFoundBehindIsAcquiredWhenAllHaveAnswered(t *testing.T) {
	s := masterState()
	s.Slaves = map[string]string{"c": "c"}
	r := newRig(t, Config{Elected: true}, s).step(watched(1, 2, "", "a b"))
	r.answer(reportOf("b", Follower, "3b"), reportOf("c", Follower, "3b")).wait(1)
	check(t, "it asks for the lease", r.last["acquire"] != nil, true)
}

func TestRestartedMemberWaitsOnlyForAPromiseThatHolds(t *testing.T) {
	started := func() *rig { return newRig(t, Config{Elected: true}, slaveState()).step(watched(1, 1, "", "a m")) }
	started().answer(reportOf("m", Leader, "1m")).forget().expectAfter(deadAfter, "acquire")
	started().answer(reportOf("m", Follower, "1m")).forget().expectAfter(hesitation, "acquire")
}

func TestNodeTellsWhyItIsNotElected(t *testing.T) {
	r := newMember(t, "m").step(watched(2, 1, "", "m"))
	check(t, "outside of the set", r.Status().Unelected, ErrNotInSync)
	check(t, "without a set", r.step(watched(3, 0, "", "")).Status().Unelected, errNoSet)
	check(t, "after a failed request", newAcquirer(t).step(Acquired{Err: errTest}).Status().Unelected, errTest)
	check(t, "after a lost race", newAcquirer(t).step(Acquired{Err: ErrLeaseTaken}).Status().Unelected, nil)
	check(t, "after a loss", newLeader(t).step(watched(3, 3, "", "a b c")).Status().Unelected, ErrLeaseLost)
}

func TestPromotionJoinsARunningElection(t *testing.T) {
	for _, force := range []bool{false, true} {
		for name, r := range map[string]*rig{"asks for": newAcquirer(t), "has": newAcquirer(t).grant(2)} {
			election := r.attempt
			r.forget().step(Promote{Force: force}).expect("")
			what := fmt.Sprintf("a node that %s the lease, with force %t", name, force)
			check(t, what+": it goes on", r.attempt == election, true)
			check(t, what+": it accepts a loss", election.forced, force)
		}
	}
	r := newAcquirer(t).step(Promote{}, Acquired{Err: errTest}).expect("fail")
	check(t, "the result of the promotion", r.done, errTest)

	r = newMember(t, "a b")
	r.log.Full = true
	r.step(watched(2, 1, "", "a b")).wait(hesitation).answer(reportOf("b", Follower, "1m"))
	r.step(Acquired{Err: errTest}).forget().step(Promote{}).expect("fail") // no request is running
	check(t, "the error asks for force", errors.Is(r.done, ErrIncomplete), true)
}

func TestForcedElectionWaitsOnlyForItsRequests(t *testing.T) {
	r := newMember(t, "m").step(watched(2, 1, "", "m"), Promote{Force: true}).expect("ask m")
	r.step(watched(3, 2, "", "m")).miss("m").expect("acquire")
	r.step(Acquired{Err: errTest}).expect("fail")
	r.step(Promote{Force: true}).miss("m").expect("ask m, acquire")

	r = newPairLeader(t).step(watched(3, 3, "", "b"), Promote{Force: true}).forget().miss("b").expect("")
	r.step(Released{}).expect("acquire")
}

func TestPromiseDoesNotOutlastTheLease(t *testing.T) {
	const short = 1500 * time.Millisecond
	for ttl, want := range map[Time]Time{leaseTTL: deadAfter, short: short, patience: idleInterval} {
		r := newMember(t, "a").step(watched(2, 1, "", "a"))
		r.step(Acquired{Lease: Lease{Epoch: 2, Until: r.clock + ttl}})
		check(t, "the promise with a lease of "+ttl.String(), r.quorum.Promise, want)
	}
}

func TestLeaseIsRenewedAfterAQuarter(t *testing.T) {
	r := newLoneLeader(t).expectAfter(leaseTTL/4-2*retryInterval, "renew")
	renewed := func(left Time) *rig {
		return r.step(Renewed{Lease: Lease{Epoch: 2, Until: r.clock + left}}).expect("require")
	}
	renewed(leaseTTL).expectAfter(leaseTTL/4, "renew")
	check(t, "the time for the request", r.last["renew"].(Renew).Within, 2*(leaseTTL*3/4/4))
	r.step(Renewed{Lease: Lease{Epoch: 2}, Err: errTest}).expectAfter(retryInterval, "renew")
	renewed(time.Second).expectAfter(deadAfter/4, "renew") // after a slow request
}

func TestDiskIsProbedIfAnotherMemberCanLead(t *testing.T) {
	check(t, "alone", newLoneLeader(t).wait(leaseTTL / 4).last["renew"].(Renew).Probe, false)
	check(t, "with a member", newPairLeader(t).wait(leaseTTL / 4).last["renew"].(Renew).Probe, true)
}

func TestLeaderResignsWhenLeaseAndPromisesHaveEnded(t *testing.T) {
	r := newLoneLeader(t)
	r.wait(r.quorum.Until + deadAfter - r.clock - 1).expect("renew").wait(1).expect("follow, release")

	r = newPairLeader(t)
	r.clock += leaseTTL
	r.log.Slaves[0].Heard, r.log.Slaves[0].Promised = r.clock, r.clock+time.Second
	r.step().connect("").wait(time.Second + deadAfter - 1) // the promise outlasts the connection
	check(t, "the role before", r.role, Leader)
	check(t, "the role after", r.wait(1).role, Follower)
}

func TestResignationIsToldInANewRequest(t *testing.T) {
	lost := Renewed{Lease: Lease{Epoch: 2}, Err: ErrLeaseLost}
	r := newPairLeader(t)
	r.log.Full = true
	r.step().expect("ask b").step(lost).expect("follow, release, ask b")

	newPairLeader(t).connect("b d", 100, -1).step(lost).expect("follow, release, ask b, ask d") // d is not saved yet

	r = newPairLeader(t)
	r.log.Slaves = append(r.log.Slaves, Slave{Member: Member{ID: "idx", Name: "a", Address: "x"}, Held: -1})
	r.step().forget().step(lost)
	check(t, "the role with a slave that has the name of its leader", r.role, Follower)
}

// A leader that takes itself for the only member confirms records alone, while the lease can elect the others.
func TestForcedElectionDoesNotUseALeaseThatHasKeptItsSet(t *testing.T) {
	r := newMember(t, "a b").step(watched(2, 1, "", "a b"), Promote{}).expect("ask b, acquire")
	r.step(Cancel{Err: errTest}).expect("fail")
	r.step(Promote{Force: true}).expect("fail")
	r.grant(2).expect("release")
}
