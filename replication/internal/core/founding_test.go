package core

import (
	"strings"
	"testing"
)

// newFounder returns a node with Init whose lease has no set. Its log is empty unless its state has epochs.
func newFounder(t *testing.T, s State, peers, neighbours string) *rig {
	r := newRig(t, Config{Elected: true, Init: true, DefaultAcks: true, Peers: strings.Fields(peers)}, s)
	if len(s.Epochs) == 0 {
		r.grow(0)
	}
	r.log.Neighbours = strings.Fields(neighbours)
	return r.step().forget().step(watched(1, 0, "", ""))
}

// emptyReport returns the report of a node with a new disk, in a term.
func emptyReport(name string, t Term) Report {
	return Report{Member: member(name), Role: Follower, Term: t}
}

func TestFirstLeaderWaitsForAllNodesThatItKnows(t *testing.T) {
	for name, row := range map[string]struct{ peers, neighbours string }{
		"listed":            {"a b c", ""},
		"beside the voters": {"", "a b c"},
		"some of each":      {"b", "c"},
		"in both lists":     {"a b c", "b c"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newFounder(t, State{ID: "ida"}, row.peers, row.neighbours).expect("ask b, ask c")
			r.answer(emptyReport("b", Term{})).miss("c").expect("")
			r.wait(10 * deadAfter).expect("ask c").miss("c").expect("")
			r.wait(deadAfter).forget().answer(emptyReport("c", Term{})).expect("acquire")
		})
	}
}

func TestFirstLeaderWaitsForANeighbourThatItLearnsLater(t *testing.T) {
	r := newFounder(t, State{ID: "ida"}, "", "b").expect("ask b")
	r.log.Neighbours = []string{"b", "c"}
	r.step().expect("ask c").answer(emptyReport("b", Term{})).expect("")
}

// c was removed and has returned. The slave b has not learned of the return, and all other states are lost.
func TestFirstLeaderWaitsForAListedNodeThatWasOnceRemoved(t *testing.T) {
	stale := reportOf("b", Follower, "1m")
	stale.Removals = Removals{Term: 1, Changes: 1, Nodes: []Removed{{Name: "c", Addresses: []string{"c"}}}}
	r := newFounder(t, State{ID: "ida"}, "a b c", "").answer(stale).miss("c")
	check(t, "it asks for the lease without c", r.election.acquiring, false)

	r.wait(deadAfter).answer(emptyReport("c", Term{}))
	check(t, "it asks for the lease after the answer of c", r.election.acquiring, true)
	r.step(Heard{Report: stale})
	check(t, "the removed nodes", len(r.disk.Removals.Nodes), 0)
	check(t, "the default", r.defaultAcks(), 1)
}

func TestFirstLeaderDoesNotWaitForARemovedNodeThatIsNotListed(t *testing.T) {
	s := slaveState()
	s.Slaves = map[string]string{"b": "b", "c": "c"}
	s.Removals = Removals{Term: 1, Changes: 1, Nodes: []Removed{{Name: "c", Addresses: []string{"c"}}}}
	r := newFounder(t, s, "a b", "").expect("ask b").answer(reportOf("b", Follower, "1m"))
	r.wait(deadAfter).expect("acquire")
	check(t, "the removed nodes", len(r.disk.Removals.Nodes), 1)
}

func TestLastNodeDoesNotWaitForARemovedOneAfterAFailedElection(t *testing.T) {
	s := masterState()
	s.Removals = Removals{Term: 2, Changes: 1, Nodes: []Removed{{Name: "b", Addresses: []string{"b"}}}}
	r := newRig(t, Config{Elected: true, Init: true, Peers: []string{"a", "b"}}, s).step().forget()
	r.step(watched(1, 3, "", "a")).expect("acquire")
}

func TestEmptyFirstLeaderCopiesTheBestLog(t *testing.T) {
	r := newFounder(t, State{ID: "ida"}, "a b c", "")
	r.answer(emptyReport("b", Term{}), reportOf("c", Follower, "1m")).grant(2).wait(2 * retryInterval).forget()
	r.answer(emptyReport("b", term("2a")), reportOf("c", Follower, "2a")).expect("copy c")
	check(t, "the copy", r.last["copy"], Action(Copy{Address: "c", Log: true}))
	check(t, "the role", r.role, Candidate)
}

func TestNodeWithALogFoundsOnlyWithInitAndPeers(t *testing.T) {
	for name, row := range map[string]struct {
		config Config
		stands bool
	}{
		"both":       {Config{Init: true, Peers: []string{"b"}}, true},
		"only Init":  {Config{Init: true}, false},
		"only Peers": {Config{Peers: []string{"b"}}, false},
	} {
		row.config.Elected = true
		r := newRig(t, row.config, slaveState()).step(watched(1, 0, "", ""))
		check(t, "it stands with "+name, r.attempt != nil, row.stands)
	}
}

func TestOnlyAFirstLeaderWithoutForceAsksItsPeers(t *testing.T) {
	config := Config{Elected: true, Init: true, Peers: []string{"c"}}
	r := newRig(t, config, slaveState()).step(watched(1, 1, "", "a b"))
	check(t, "a member asks a node outside of its set", r.contactAt("c") != nil, false)

	r = newRig(t, config, slaveState()).step(watched(1, 1, "", "b"), Promote{Force: true})
	check(t, "a forced take-over runs", r.attempt != nil, true)
	check(t, "it asks the listed node", r.contactAt("c") != nil, false)
}

// The lease has a set as soon as a first leader takes it. That node can fail before it has copied the best log.
func TestOnlyMemberThatHasNotLedFoundsAgain(t *testing.T) {
	for name, row := range map[string]struct {
		init  bool
		lease Watched
		want  string
	}{
		"it has not led":   {true, watched(1, 3, "", "a"), "ask c"},
		"it has led":       {true, watched(1, 2, "", "a"), "acquire"},
		"it is not alone":  {true, watched(1, 3, "", "a b"), "ask b"},
		"it may not found": {false, watched(1, 3, "", "a"), "acquire"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, Config{Elected: true, Init: row.init, Peers: []string{"c"}}, masterState()).step().forget()
			r.step(row.lease).expect(row.want)
		})
	}
}

func TestNeighboursAreNeededOnlyWithoutASet(t *testing.T) {
	r := newFounder(t, State{ID: "ida"}, "a b", "")
	check(t, "without a set", r.LacksSet(), true)
	check(t, "with a set", r.step(watched(2, 1, "b", "b c")).LacksSet(), false)
	check(t, "with only a first leader", r.step(watched(3, 2, "", "a")).LacksSet(), true)
}

func TestDefaultOfAFirstLeaderFollowsTheList(t *testing.T) {
	for peers, acks := range map[string]int{"a": 0, "a b": 0, "b c": 1, "a b c": 1, "a b c d": 1, "a b c d e": 2} {
		t.Run(peers, func(t *testing.T) {
			r := newFounder(t, State{ID: "ida"}, peers, "")
			others := strings.Fields(strings.TrimPrefix(peers, "a"))
			for _, name := range others {
				r.answer(emptyReport(name, Term{}))
			}
			r.grant(1)
			for _, name := range others {
				r.answer(emptyReport(name, term("1a")))
			}
			for _, name := range others { // their documents
				r.step(Copied{Address: name})
			}
			check(t, "the role", r.expectPolicy(unnamed(acks)).role, Leader)
		})
	}
}

func TestRemovedNodeDoesNotCountForTheDefault(t *testing.T) {
	s := slaveState()
	s.Removals = Removals{Nodes: []Removed{{Name: "c", Addresses: []string{"c"}}}}
	r := newRig(t, Config{Elected: true, DefaultAcks: true, Peers: strings.Fields("a b c")}, s)
	check(t, "the default", r.defaultAcks(), 0)
}
