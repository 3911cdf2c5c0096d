package core

import "testing"

// formerLeader returns the node a of masterState, which has started with a vacant lease. It was closed, unless it has
// a doubt.
func formerLeader(t *testing.T, doubt, set string) *rig {
	s := masterState()
	s.Doubt = doubt
	return newRig(t, Config{Elected: true, Acks: 1}, s).step().forget().step(watched(1, 2, "", set))
}

// masterInDoubt returns a starting master of the term 2a that needs the answers of its replicas.
func masterInDoubt(t *testing.T, replicas ...string) *rig {
	s := masterState()
	s.Doubt = "some"
	return newRig(t, Config{Master: true, Replicas: replicas, Acks: 1}, s).step().forget()
}

func TestTermOfAStartingMaster(t *testing.T) {
	for name, row := range map[string]struct {
		change func(s *State)
		want   string
	}{
		"a new store":                 {func(s *State) { *s = State{} }, "1a"},
		"a master of 34fa308":         {func(s *State) { s.Term, s.Own = Term{}, "1m" }, "1a"},
		"a slave of 34fa308":          {func(s *State) { s.Term = Term{} }, "2a"},
		"a promoted node":             {func(s *State) { s.Promoted = true }, "2a!"},
		"the slave of a promoted one": {func(s *State) { s.Term = term("1m!") }, "2a!"},
	} {
		s := slaveState()
		row.change(&s)
		r := newRig(t, Config{Master: true, Force: true}, s).step()
		check(t, name, r.disk.Led, term(row.want))
	}
}

func TestPromotionOfALeaderChangesNothing(t *testing.T) {
	for _, force := range []bool{false, true} {
		newMaster(t).step(Promote{Force: force}).expect("done")
		newLeader(t).step(Promote{Force: force}).expect("done")
	}
}

func TestPromotionOfAnElectedCandidateEndsWhenItLeads(t *testing.T) {
	r := newMember(t, "a b").step(watched(2, 1, "", "a b")).grant(2).forget().step(Promote{}).expect("")
	r.answer(reportOf("b", Follower, "2a")).forget().connect("b", 100).expect("open, done")
}

func TestPromotionThatFailsInTheSurveyChangesNothing(t *testing.T) {
	newSlave(t, Config{Replicas: []string{"b"}}).step(Promote{}).forget().miss("b m").expect("fail")
}

func TestMasterThatTheOptionsDoNotNameHasOneAddress(t *testing.T) {
	check(t, "the masters", namesOf(New(Config{}, slaveState()).possibleMasters("")), "m")
}

func TestCancelEndsOnlyWhatAPromotionHasAskedFor(t *testing.T) {
	cancel := Cancel{Err: errTest}
	newMaster(t).step(cancel).expect("")
	formerLeader(t, "", "a b").wait(patience).grant(3).forget().step(cancel).expect("")

	r := newMember(t, "m").step(watched(2, 1, "", "m"), Promote{Force: true}).forget()
	r.step(cancel).expect("fail").miss("m").expect("")

	r = newMember(t, "a b").step(watched(2, 1, "", "a b"), Promote{}).grant(2).answer(reportOf("b", Follower, "2a"))
	check(t, "the role of a leader that waits for its set", r.forget().step(cancel).expect("fail").role, Leader)

	r = masterInDoubt(t, "b").step(Promote{Force: true}, cancel).expect("fail")
	check(t, "the role of a starting master", r.role, Candidate)
}

func TestWaitingMasterAsksOnlyTheSilentNodesAgain(t *testing.T) {
	r := masterInDoubt(t, "b", "c").answer(reportOf("b", Follower, "2a")).miss("c").forget()
	r.step(Copied{Address: "b"}).expect("").wait(retryInterval).expect("ask c")
}

func TestForceFirstRepeatsFailedCopies(t *testing.T) {
	r, b := masterInDoubt(t, "b"), reportOf("b", Follower, "2a")
	b.Log = logOf("1m@0 2a@100", 200)
	failure := Copied{Address: "b", Err: errTest}
	for range maxCopyFailures {
		r.wait(retryInterval).answer(b).forget().step(failure)
	}
	r.step(Promote{Force: true}).expect("")
	r.wait(retryInterval).expect("ask b").answer(b).expect("copy b").step(failure).expect("")
}

func TestNodeWhoseProofFailsLeavesTheLeaseToOthers(t *testing.T) {
	b := reportOf("b", Follower, "2a")
	r := formerLeader(t, "some", "a b").answer(b).grant(3).miss("b").wait(2 * retryInterval)
	check(t, "the role", r.role, Follower)
	r.miss("b").forget().step(Released{}, watched(2, 3, "", "a b")).wait(hesitation - 1).expect("")
	r.wait(1).answer(b).expect("ask b, acquire")
}

func TestCurrentMemberGivesTheOthersAMoment(t *testing.T) {
	r := newMember(t, "a b").step(watched(2, 1, "", "a b")).grant(2)
	check(t, "the role within the moment", r.wait(patience-1).role, Candidate)
	check(t, "the role after it", r.wait(1).role, Leader)
}

func TestClosedMemberLeadsOnceTheOthersWereAsked(t *testing.T) {
	r := formerLeader(t, "", "a b").expect("ask b").wait(patience - 1).expect("").wait(1).expect("acquire")
	check(t, "the role while a request runs", r.grant(3).wait(patience).role, Candidate)
	check(t, "the role after it", r.miss("b").role, Leader)
}

func TestMemberInDoubtSurveysAllNodes(t *testing.T) {
	r := formerLeader(t, "some", "a b c d").forget()
	r.answer(reportOf("b", Follower, "2a"), reportOf("d", Follower, "2a"))
	r.wait(patience).expect("").miss("c").expect("acquire")
}

func TestCurrentMemberWaitsForAllIfTheSetMayBeOld(t *testing.T) {
	r := newMember(t, "a b").step(watched(2, 0, "", "a b")).answer(reportOf("b", Follower, "1m"))
	r.grant(2).forget().wait(patience).expect("")
}

func TestElectedLeaderWaitsForTheSlaveThatHasMore(t *testing.T) {
	r, b := newLeader(t), reportOf("b", Follower, "2a")
	b.Log = History{Epochs: r.disk.Epochs, End: 200}
	r.step(Joining{b}).miss("c").forget().wait(patience).expect("").answer(b).expect("copy b")
}

func TestFirstNodeOfAClusterWaitsForNoOther(t *testing.T) {
	r := newRig(t, Config{Elected: true, Init: true}, State{}).step(watched(1, 0, "", ""))
	check(t, "the role", r.grant(1).role, Leader)
}

func TestElectedMemberCopiesWhatItLacks(t *testing.T) {
	b := reportOf("b", Follower, "3a")
	formerLeader(t, "", "a b").answer(reportOf("b", Follower, "2a")).grant(3).forget().answer(b).expect("documents b")

	b.Log.End = 200
	newMember(t, "a b").step(watched(2, 1, "", "a b")).grant(3).forget().answer(b).expect("copy b")
}

func TestCandidateCopiesFromTheBestLog(t *testing.T) {
	for name, row := range map[string]struct {
		b, c  History
		stuck bool // c
		want  string
	}{
		"the first is the longest":      {logOf("1m@0", 300), logOf("1m@0", 200), false, "copy b"},
		"a node cannot save the term":   {logOf("1m@0", 100), logOf("1m@0", 200), true, "copy c"},
		"a fork lacks confirmed ones":   {logOf("1m@0", 200), logOf("1m@0 2c@50", 200), false, "copy b"},
		"only the documents are needed": {logOf("1m@0", 50), logOf("1m@0", 100), false, "documents c"},
	} {
		t.Run(name, func(t *testing.T) {
			r, b, c := promote(t, false), fencedAt("b", 0), fencedAt("c", 0)
			r.state.Confirmed, r.disk.Confirmed = 100, 100
			b.Log, c.Log, c.Stuck = row.b, row.c, row.stuck
			r.answer(b, c).expect(row.want)
		})
	}
}

// copyingDocuments returns the candidate of promote while it gets the documents of c. It has those of b.
func copyingDocuments(t *testing.T) *rig {
	r := promote(t, false).answer(fencedAt("b", 100), fencedAt("c", 100))
	return r.step(Copied{Address: "b"}).expect("documents b, documents c")
}

func TestFailedCopyMakesTheCandidateCompareAllLogsAgain(t *testing.T) {
	r := copyingDocuments(t)
	r.grow(50)
	r.step(Copied{Address: "c", Err: errTest}).wait(retryInterval).forget().miss("c").expect("copy b")
}

func TestResultOfACopyAfterTheTakeOverIsIgnored(t *testing.T) {
	copyingDocuments(t).step(Cancel{Err: errTest}).forget().step(Copied{Address: "c"}).expect("")
}

func TestLogStaysIncompleteUntilItHasReachedTheEnd(t *testing.T) {
	r := copyingDocuments(t)
	r.state.Incomplete, r.disk.Incomplete = 101, 101
	r.step(Copied{Address: "c"}).expect("fail, follow")
	check(t, "the copy is incomplete below", r.disk.Incomplete, 101)
}

func TestLogThatIsContainedIsNotCopiedAgain(t *testing.T) {
	c := fencedAt("c", 0)
	c.Log, c.Acks = logOf("1m@0 2c@50", 100), 1
	for contained, want := range map[bool]Role{false: Candidate, true: Leader} {
		r := copyingDocuments(t)
		r.state.Confirmed = 0
		check(t, "the role", r.step(Copied{Address: "c", Report: &c, Contained: contained}).role, want)
	}
}

func TestCandidateReachesTheEpochOfALogThatItEquals(t *testing.T) {
	second, third := epochs("2c@100")[0], epochs("3b@100")[0]
	for name, row := range map[string]struct {
		theirs       History
		before, want Epoch
	}{
		"a later epoch":          {logOf("1m@0 2c@100", 100), Epoch{}, second},
		"… above this log":       {logOf("1m@0 2c@101", 101), Epoch{}, Epoch{}},
		"… than an earlier copy": {logOf("1m@0 3b@100", 100), second, third},
		"an earlier epoch":       {logOf("1m@0 2c@100", 100), third, third},
	} {
		r, c := copyingDocuments(t), fencedAt("c", 0)
		r.state.Reached, c.Log = row.before, row.theirs
		check(t, name, r.step(Copied{Address: "c", Report: &c}).Report().Log.Reached, row.want)
	}
}
