package core

import (
	"slices"
	"strings"
	"testing"
)

// electedOver returns the node a after it was granted the term 2a over a set. Its former leader is m.
func electedOver(t *testing.T, set string) *rig {
	return newMember(t, set).step(watched(2, 1, "", set)).grant(2)
}

// attach adds a connection to those of a leader.
func (r *rig) attach(s Slave) *rig {
	r.log.Slaves = append(r.log.Slaves, s)
	return r.step()
}

func TestNewLeaderWaitsOnlyForMembersThatMayRun(t *testing.T) {
	for name, row := range map[string]struct {
		set, answered, missed string
		live                  int
	}{
		"a member that has answered": {"a b", "b", "", 1},
		"one that is still asked":    {"a b", "", "", 1},
		"one that was not reached":   {"a b", "", "b", 0},
		"the former leader":          {"a m", "", "", 0},
		"… if it has answered":       {"a b m", "m", "", 2},
	} {
		r := electedOver(t, row.set).miss(row.missed)
		for _, m := range members(row.answered) {
			r.answer(reportOf(m.Name, Follower, "2a"))
		}
		check(t, name+", the role", r.wait(patience).role, Leader)
		check(t, name, r.quorum.Live, row.live)
	}

	r := newMember(t, "a").step(watched(2, 1, "", "a"), Acquired{Err: errTest}, watched(3, 1, "", "a b"))
	check(t, "one that was never asked", r.wait(retryInterval).grant(2).wait(patience).quorum.Live, 1)
}

func TestNewLeaderDoesNotWaitForAMemberThatLeaves(t *testing.T) {
	m := reportOf("m", Follower, "2a")
	m.Leaving = true
	r := electedOver(t, "a b m").answer(m, reportOf("b", Follower, "2a")).forget()
	r.connect("b", 100).expect("require, store ab")
	r.step(Stored{Epoch: 2}).expect("require, open")
}

func TestSlaveThatLeavesWhileItJoinsIsNotAwaited(t *testing.T) {
	r, d := newLeader(t), reportOf("d", Follower, "2a")
	d.Leaving = true
	r.connect("b c d", 100, 100, 100).expect("require, save, store abcd")
	r.step(Heard{d}, Stored{Epoch: 2}).expect("require, require, store abc")
}

func TestNewLeaderOpensWhenTheLeaseHasItsSet(t *testing.T) {
	r := electedOver(t, "a b m").answer(reportOf("b", Follower, "2a")).forget()
	r.connect("b", 100).expect("require, store ab")
	r.step(Stored{Epoch: 2, Err: errTest}).expect("require")
	r.pass(retryInterval, "b").expect("require, store ab")
	r.step(Stored{Epoch: 2}).expect("require, open")

	check(t, "it opens with a dead member that has to stay", electedOver(t, "a m").lead.open, true)
}

func TestMemberThatHasAnnouncedItsEndCountsOnlyInAnotherRun(t *testing.T) {
	for name, row := range map[string]struct {
		since, heard Time // after the announcement
		live         int
	}{
		"its connection":        {0, 2*idleInterval - 1, 1},
		"… if that goes on":     {0, 2 * idleInterval, 2},
		"its later connections": {1, 1, 2},
	} {
		r, c := newLeader(t), reportOf("c", Follower, "2a")
		c.Leaving = true
		left := r.step(Heard{c}).expect("require, store ab").clock
		r.pass(row.heard, "b").attach(Slave{Member: c.Member, Held: 100, Since: left + row.since, Heard: r.clock})
		check(t, name, r.quorum.Live, row.live)
	}

	r, b := newLeader(t), reportOf("b", Follower, "2a")
	b.Leaving = true
	r.step(Heard{b}).clock += deadAfter
	r.log.Slaves[1].Heard = r.clock
	check(t, "another member keeps up", r.step().quorum.Live, 1)
}

func TestMemberKeepsUpOnlyWithAnAddressAndAnAcknowledgement(t *testing.T) {
	for name, s := range map[string]Slave{
		"without an acknowledgement": {Member: member("m"), Held: -1},
		"without an address":         {Member: Member{ID: "idm", Name: "m"}, Held: 100},
	} {
		r := electedOver(t, "a m")
		s.Since, s.Heard = r.clock, r.clock
		check(t, name, r.attach(s).quorum.Live, 0)
		r.attach(Slave{Member: member("x"), Held: 100, Since: r.clock, Heard: r.clock})
		check(t, name+", another slave joins", needed(r.quorum), "mx")
	}
}

func TestRecordsWaitOnlyForSlavesThatAreCloseEnoughToJoin(t *testing.T) {
	const end = 3 * joinDistance
	for name, row := range map[string]struct {
		end, held int64
		lag       Time
		address   string
		needed    string
	}{
		"a close slave":              {end, end - joinDistance, deadAfter / 3, "d", "bcd"},
		"too many bytes behind":      {end, end - joinDistance - 1, 0, "d", "bc"},
		"too long behind":            {end, end - 1, deadAfter/3 + 1, "d", "bc"},
		"without an acknowledgement": {200, -1, 0, "d", "bc"},
		"without an address":         {200, 199, 0, "", "bc"},
	} {
		r := newLeader(t)
		r.log.End = row.end
		r.connect("b c d", row.end, row.end, 100)
		r.clock += row.lag
		d := &r.log.Slaves[2]
		d.Held, d.Address, d.Heard = row.held, row.address, r.clock
		check(t, name, needed(r.step().quorum), row.needed)
	}
}

func TestJoinWaitsForTheNewMemberButNotForASpareOne(t *testing.T) {
	newLeader(t).connect("b c d", 100, -1, 100).expect("require, save, store abcd")

	r := newLeader(t).connect("b c d", 100, 100, 99).expect("require, save")
	r.connect("b c", 100, 100).expect("require")
	check(t, "records wait for a slave that has gone before it joined", needed(r.quorum), "bc")
}

func TestMemberThatLagsCountsTowardsTheMinimum(t *testing.T) {
	r := newLeader(t).pass(deadAfter/2, "b")
	r.log.End = 200
	r.step().clock += deadAfter / 2
	r.connect("b", 100).expect("require")
	check(t, "the sets while it lags", spares(r.quorum), "bc1b0")
	r.connect("b", 200).expect("store ab")
}

// Two entries for one store or one node would count as two copies of each record.
func TestSetHasEachStoreAndEachNameOnce(t *testing.T) {
	for _, m := range []Member{{ID: "idc", Name: "x", Address: "x"}, {ID: "new", Name: "c", Address: "c"}} {
		r := newLeader(t)
		r.state.Policy.Acks = 2
		r.connect("").attach(Slave{Member: m, Held: 100, Since: r.clock, Heard: r.clock})
		store, _ := r.last["store"].(Store)
		if want := append(members("a b"), m); !slices.Equal(store.Members, want) {
			t.Errorf("the set is %v, want %v", store.Members, want)
		}
	}
}

// An answer does not tell which set of a term it is for.
func TestLeaderStoresOneSetAtATime(t *testing.T) {
	r := newLeader(t).pass(deadAfter, "b").expect("require, store ab")
	b := reportOf("b", Follower, "2a")
	b.Log = History{Epochs: r.disk.Epochs, End: 400}
	r.step(Joining{b}).miss("b c").pass(0, "b d")
	check(t, "a second request", strings.Contains(strings.Join(r.did, ", "), "store"), false)

	needed := func(what, want string) {
		t.Helper()
		check(t, what, needed(r.quorum), want)
	}
	r.pass(deadAfter/2-1, "b d")
	needed("while a slave waits to join", "bcd")
	r.pass(1, "b d").pass(retryInterval-1, "b d")
	needed("when that takes too long", "bc")
	r.pass(1, "b d")
	needed("in the next attempt", "bcd")

	r.forget().step(Stored{Epoch: 2}).expect("store abd")
	check(t, "the set after the earlier answer", namesOf(r.lead.stored), "abc")
}

func TestAnswerForNoSetChangesNothing(t *testing.T) {
	newLeader(t).step(Stored{Epoch: 2}).expect("")
	newMember(t, "a m").step(Stored{Epoch: 2}).expect("")
}

func TestNewLeaderDoesNotWaitForAMemberThatLeavesAfterItsAnswer(t *testing.T) {
	m := reportOf("m", Follower, "2a")
	r := electedOver(t, "a b m").answer(m)
	m.Leaving = true
	r.step(Heard{m}).answer(reportOf("b", Follower, "2a")).forget()
	r.connect("b", 100).expect("require, store ab")
}

// The former leader has resigned because its disk has failed. Its process still answers.
func TestNewLeaderDoesNotWaitForAMemberThatIsStuck(t *testing.T) {
	m := reportOf("m", Follower, "2a")
	m.Stuck = true
	r := electedOver(t, "a b m").answer(m, reportOf("b", Follower, "2a")).forget()
	r.connect("b", 100).expect("require, store ab")
	r.step(Stored{Epoch: 2}).expect("require, open")
}
