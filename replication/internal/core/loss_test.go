package core

import (
	"strings"
	"testing"
)

// elect returns the node a as the winner of an election with a state of the lease, in which all others answer.
func elect(t *testing.T, s State, lease Watched, others ...Report) *rig {
	s.Slaves = map[string]string{}
	for _, other := range others {
		s.Slaves[other.Member.Name] = other.Member.Address
	}
	r := newRig(t, Config{Elected: true, Acks: s.Policy.Acks}, s).step(lease).answer(others...).wait(2 * deadAfter)
	r.grant(3)
	for _, other := range others {
		other.Term = term("3a")
		r.answer(other)
	}
	r.wait(2 * retryInterval)
	for r.attempt != nil && r.attempt.copying != "" {
		r.step(Copied{Address: r.attempt.copying})
	}
	check(t, "the role", r.role, Leader)
	return r
}

func TestElectionReportsALossUnlessAWholeLogWasCompared(t *testing.T) {
	whole, doubtful, static := slaveState(), slaveState(), masterState()
	doubtful.Doubt, static.Policy.Acks = "some doubt", 0
	doubtfulStatic := static
	doubtfulStatic.Doubt = "some doubt"
	node := func(name string, e Evidence, acks int) Report {
		r := reportOf(name, Follower, "1m")
		r.Evidence, r.Acks = e, acks
		return r
	}
	b, killedB, doubtfulB := node("b", Current, 1), node("b", Likely, 1), node("b", Doubtful, 1)
	c, doubtfulC, aloneC := node("c", Current, 1), node("c", Doubtful, 1), node("c", Doubtful, 0)
	clone := c
	clone.Aliases = []Alias{{Name: "former"}}
	pair, old := watched(1, 1, "", "a b"), inherited(1, "a b")
	for name, row := range map[string]struct {
		state   State
		lease   Watched
		others  []Report
		reports bool
	}{
		"a whole candidate":                   {whole, pair, []Report{doubtfulB}, false},
		"another member was only killed":      {doubtful, pair, []Report{killedB}, false},
		"all members are doubtful":            {doubtful, pair, []Report{doubtfulB, c}, true},
		"the only member is doubtful":         {doubtful, watched(1, 1, "", "a"), []Report{b}, true},
		"inherited, all are whole":            {whole, old, []Report{b, c}, false},
		"inherited, too few for a set":        {whole, old, []Report{b, doubtfulC}, false},
		"inherited, enough for a set":         {whole, old, []Report{doubtfulB, doubtfulC}, true},
		"inherited, one may be a clone":       {whole, old, []Report{doubtfulB, clone}, true},
		"inherited, one may have led alone":   {whole, old, []Report{b, aloneC}, true},
		"a static master gets a lease":        {static, watched(1, 0, "", ""), []Report{doubtfulB}, false},
		"a doubtful static master gets one":   {doubtfulStatic, watched(1, 0, "", ""), []Report{b}, true},
		"the first master has died too early": {State{ID: "ida"}, watched(1, 1, "", "a"), nil, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := elect(t, row.state, row.lease, row.others...)
			loss, epoch := r.Status().Loss, r.disk.Epochs.Last()
			check(t, "it reports a loss", loss != "", row.reports)
			check(t, "it has the authority of force", epoch.Forced || strings.Contains(loss, "forced"), false)
			check(t, "it reports a loss in a lossless epoch", row.reports && epoch.Lossless, false)
		})
	}
}

func TestReportOfALossOutlastsASecondComparison(t *testing.T) {
	s := slaveState()
	s.Doubt = "some doubt"
	r := elect(t, s, watched(1, 1, "", "a"))
	loss := r.Status().Loss
	check(t, "the report has the reason", strings.Contains(loss, s.Doubt), true)

	b := reportOf("b", Follower, "3a")
	b.Log = History{Epochs: r.disk.Epochs, End: 400}
	r.step(Joining{b})
	check(t, "the role during the comparison", r.role, Candidate)
	r.miss("b")
	check(t, "the role after it", r.role, Leader)
	check(t, "the report", r.Status().Loss, loss)
}

func TestLossAfterADistrustedSetDependsOnTheKnownNodes(t *testing.T) {
	// The node a was the last master that the others know of. b has a new disk, and may have led since.
	s, b := masterState(), reportOf("b", Follower, "2a")
	s.Epochs[1].Lossless = true
	b.Evidence = Doubtful
	r := elect(t, s, inherited(1, "a b"), b)
	check(t, "it reports a loss", r.Status().Loss != "", true)
	check(t, "the epoch is lossless", r.disk.Epochs.Last().Lossless, false)

	r = elect(t, s, watched(1, 1, "", "a b"), remembering("b", "2a", "c"))
	check(t, "it reports a loss if a lease is behind, and c was not asked", r.Status().Loss != "", true)

	r = newMember(t, "a").step(inherited(2, "a")).grant(2).step(Heard{reportOf("b", Follower, "1m")})
	r.answer(b).wait(2 * retryInterval)
	check(t, "the role", r.role, Leader)
	check(t, "the loss with a node that is new to the group", r.Status().Loss, "")
}
