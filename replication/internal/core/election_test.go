package core

import (
	"testing"
	"time"
)

const leaseTTL = 4 * time.Second

// watched returns a state of the lease. Without a leader, the lease is vacant.
func watched(revision, epoch int64, leader, set string) Watched {
	c := Cluster{Revision: revision, Epoch: epoch, InSync: members(set)}
	if leader != "" {
		c.Leader = &members(leader)[0]
	}
	return Watched{c}
}

// newMember returns a current member whose leader m has just failed.
func newMember(t *testing.T, set string) *rig {
	r := newRig(t, Config{Elected: true, Acks: 1}, slaveState()).step(watched(1, 1, "m", set), welcome("1m"))
	return r.forget()
}

func (r *rig) grant(epoch int64) *rig {
	return r.step(Acquired{Lease: Lease{Epoch: epoch, Until: r.clock + leaseTTL}})
}

// newLeader returns the leader of the term 2a. Its in-sync set is a, b and c, and all have 100 bytes.
func newLeader(t *testing.T) *rig {
	r := newMember(t, "a b c").step(watched(2, 1, "", "a b c")).expect("ask b, ask c")
	r.answer(reportOf("b", Follower, "1m")).expect("acquire").answer(reportOf("c", Follower, "1m"))
	r.grant(2).expect("stand, save, ask b, ask c")
	r.answer(reportOf("b", Follower, "2a")).expect("")
	r.answer(reportOf("c", Follower, "2a")).expect("save, require, serve, save")
	r.connect("b c", 100, 99).expect("")
	return r.connect("b c", 100, 100).expect("open")
}

// pass lets time pass at a leader whose lease does not end, while some slaves acknowledge its whole log.
func (r *rig) pass(d Time, slaves string) *rig {
	r.clock += d
	r.election.lease.Until, r.election.renewal = r.clock+leaseTTL, r.clock+leaseTTL
	end := r.log.End
	return r.connect(slaves, end, end, end)
}

func TestWhoAsksForTheLease(t *testing.T) {
	elected := masterState()
	elected.Elected = true
	for name, row := range map[string]struct {
		state          State
		init           bool
		set            string
		asks, replaces bool
	}{
		"a member":                {elected, false, "a", true, false},
		"another node":            {elected, true, "b", false, false},
		"the first node":          {State{}, true, "", true, true},
		"a new node":              {State{}, false, "", false, false},
		"a new node with a set":   {State{}, true, "b", false, false},
		"a static master":         {masterState(), false, "", true, true},
		"its slave":               {slaveState(), true, "", false, false},
		"the leader of lost data": {elected, true, "", false, false},
	} {
		r := newRig(t, Config{Elected: true, Init: row.init}, row.state)
		r.step(watched(7, 2, "", row.set)).wait(deadAfter)
		acquire, asks := r.last["acquire"].(Acquire)
		check(t, name+" asks", asks, row.asks)
		check(t, name+" replaces the set", acquire.Replace, row.replaces)
		if asks {
			check(t, name+", the revision", acquire.Revision, 7)
			check(t, name+", the epoch", acquire.Epoch, row.state.Term.Number)
			r.grant(3).wait(time.Second)
			check(t, name+" leads alone", r.disk.Elected && needed(r.quorum) == "", true)
		}
	}
}

func TestLeaseThatHasLostTermsNeedsAllNodes(t *testing.T) {
	s := masterState()
	s.Slaves = map[string]string{"c": "c"}
	r := newRig(t, Config{Elected: true}, s).step(watched(1, 1, "", "a b")).forget()
	r.answer(reportOf("b", Follower, "2a")).miss("c").expect("")
	r.answer(reportOf("c", Follower, "2a")).expect("acquire")

	r = newRig(t, Config{Elected: true}, s).step(watched(1, 2, "", "a b"))
	r.answer(reportOf("b", Follower, "3b")).forget().miss("c").expect("")
}

func TestElectionEndsWhenItsGroundsChange(t *testing.T) {
	asking := func() *rig { return newMember(t, "a b").step(watched(2, 1, "", "a b")).expect("ask b, acquire") }
	asking().step(Heard{reportOf("b", Candidate, "3b")}).forget().grant(2).expect("release")
	asking().step(watched(3, 2, "b", "a b")).expect("follow b").grant(3).expect("release")
	asking().step(Acquired{Err: errTest}).expect("")
	asking().step(watched(3, 2, "", "a b")).grant(3).expect("stand, save")

	surveying := func() *rig {
		s := slaveState()
		s.Doubt = "some"
		return newRig(t, Config{Elected: true}, s).step(watched(1, 1, "", "a b")).wait(deadAfter).forget()
	}
	b := reportOf("b", Follower, "1m")
	surveying().step(watched(2, 2, "", "c")).answer(b).expect("")
	surveying().step(watched(2, 1, "", "")).answer(b).expect("")
	r := surveying().step(watched(2, 1, "", "b a")).answer(b).expect("acquire")
	check(t, "the set of the take-over", namesOf(r.attempt.members), "ba")
	r.grant(2).miss("b").wait(2 * retryInterval)
	check(t, "the lease of a failed proof is released", r.last["release"] != nil && r.role == Follower, true)
}

func TestElectedNodeWaitsForItsPromise(t *testing.T) {
	r := newMember(t, "a m")
	r.log.Promised = r.clock + time.Second/2
	r.step(watched(2, 1, "", "a m")).grant(2).wait(time.Second/2 - 1).expect("ask m, acquire, stand, save")
	r.wait(1)
	check(t, "the role", r.role, Leader)
	check(t, "the promise that it asks for", r.quorum.Promise, deadAfter)
}

func TestMemberInDoubtWaitsForNodesThatItDoesNotKnow(t *testing.T) {
	s := masterState()
	s.Doubt = "some"
	r := newRig(t, Config{Elected: true}, s).step(watched(1, 2, "", "a")).grant(3).forget()
	r.wait(2*retryInterval - 1).step(Heard{reportOf("b", Follower, "2a")}).wait(1).expect("ask b")
}

func TestPromotionWithLeaseNeedsForce(t *testing.T) {
	r := newMember(t, "m").step(Promote{Force: true}).expect("fail")
	r.step(watched(2, 1, "", "m"), Promote{}).expect("fail")
	r.step(Promote{Force: true}).expect("ask m").miss("m").expect("acquire")
	check(t, "it replaces the set", r.last["acquire"].(Acquire).Replace, true)
	r.grant(2).wait(2*retryInterval - 1)
	check(t, "the role while other nodes can connect", r.role, Candidate)
	r.wait(1)
	check(t, "the loss is recorded", r.disk.Epochs.Last().Forced && r.Status().Loss != "", true)
	check(t, "the set", namesOf(r.lead.stored), "a")

	r = newMember(t, "a m").step(watched(2, 1, "", "a m"), Promote{})
	check(t, "an election is forced by a plain promotion", r.attempt.forced, false)
}

func TestLeaderStopsBeforeItGivesUpTheLease(t *testing.T) {
	const resigns = "follow, release, ask b, ask c"
	newLeader(t).step(watched(3, 3, "b", "a b c")).expect("release, follow b")
	newLeader(t).step(watched(3, 3, "", "a b c")).expect(resigns)
	newLeader(t).step(watched(3, 1, "m", "a b c")).expect("renew") // an old state, or a restored one
	newLeader(t).step(watched(3, 2, "", "a b c")).expect("renew")
	newLeader(t).step(watched(3, 2, "a", "a b c")).expect("")
	newLeader(t).step(Renewed{Lease: Lease{Epoch: 2}, Err: ErrLeaseLost}).expect(resigns)
	newLeader(t).step(Renewed{Lease: Lease{Epoch: 1}, Err: ErrLeaseLost}).expect("")

	r := newLeader(t)
	until := r.quorum.Until
	r.step(Renewed{Lease: Lease{Epoch: 2, Until: until + 5}, Err: errTest}).expect("")
	r.step(Renewed{Lease: Lease{Epoch: 1, Until: until + 5}}).expect("")
	r.step(Renewed{Lease: Lease{Epoch: 2, Until: until + 1}}).expect("require")
	check(t, "the end of the lease", r.quorum.Until, until+1)
	r.log.Failed = errTest
	r.step().expect(resigns)

	r = newLeader(t)
	r.log.End = 150
	r.step(HandOver{}).expect("pause")
	r.grow(150)
	r.step().expect(resigns).step(watched(3, 3, "b", "a b c")).expect("done, follow b")
}

func TestRecordsWaitForEachSetThatTheLeaseMayHave(t *testing.T) {
	needed := func(r *rig, what, want string) {
		t.Helper()
		check(t, what, needed(r.quorum), want)
	}
	r := newLeader(t).pass(deadAfter-1, "b").expect("")
	r.pass(1, "b").expect("require, store ab")
	needed(r, "while a member leaves", "bc")
	r.step(Stored{Epoch: 1}).expect("")
	needed(r, "after the answer for another term", "bc")
	r.step(Stored{Epoch: 2}).expect("require")
	needed(r, "when it has left", "b")
	check(t, "the other members", r.quorum.Members, 1)

	r.log.End = 200
	r.connect("b d", 200, 199).expect("require, save")
	needed(r, "from the moment that a node joins", "bd")
	r.step(Stored{Epoch: 2}).expect("")
	r.log.End = 300
	r.connect("b d", 200, 200).expect("store abd")
	r.pass(0, "b").step(Stored{Epoch: 2, Err: errTest}).expect("require")
	needed(r, "without an answer", "bd")
	r.pass(retryInterval, "b").expect("require, store ab").step(Stored{Epoch: 2})
	needed(r, "with one", "b")

	r.forget().step(watched(3, 2, "a", "a c")).expect("require, require, store ab")
	needed(r, "after a restore of the lease", "bc")
	b := reportOf("b", Follower, "2a")
	b.Log = History{Epochs: r.disk.Epochs, End: 400}
	r.step(Joining{b})
	check(t, "the members of a second take-over", namesOf(r.attempt.members), "abc")
	r.miss("b c d")
	check(t, "they stay possible", r.lead != nil && r.lead.possible != nil, true)
}

func TestSetKeepsItsMinimum(t *testing.T) {
	r := newLeader(t).pass(deadAfter, "")
	check(t, "a change", r.last["store"], nil)
	check(t, "the members that keep up", r.quorum.Live, 0)

	r = newLeader(t).pass(deadAfter-1, "b")
	r.clock += deadAfter/2 + 1 // b has been silent since
	check(t, "a change for a silent member", r.step().last["store"], nil)

	r = newLeader(t)
	r.log.Slaves[1].ID = "new"
	r.step().expect("require, store abc")
	check(t, "the old and the new store of a node are needed", needed(r.quorum), "bcc")

	r = newLeader(t)
	clone := Member{ID: "idb", Name: "x", Address: "x"}
	r.log.Slaves = append(r.log.Slaves, Slave{Member: clone, Held: 100, Heard: r.clock})
	check(t, "a change for a copy of a member", r.step().last["store"], nil)
}
