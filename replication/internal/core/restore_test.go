package core

import (
	"testing"
	"time"
)

func (r *rig) expectNumber(acks, restore int) *rig {
	r.t.Helper()
	want, s, report := number{acks, restore}, r.Status(), r.Report()
	check(r.t, "the saved number", r.disk.Policy.number(), want)
	check(r.t, "the number of the status", number{s.Acks, s.Restore}, want)
	check(r.t, "the reported number", number{report.Acks, report.Restore}, want)
	check(r.t, "the required number", r.quorum.Acks, acks)
	check(r.t, "the quorum rises", r.quorum.Rises, restore > 0)
	return r
}

const observation = 100 * time.Millisecond

// keepUp lets time pass, in which the log grows, and the slaves acknowledge it after some observations.
func (r *rig) keepUp(d Time, delay int64) *rig {
	for end := r.clock + d; r.clock < end; r.step() {
		r.clock += observation
		r.grow(r.log.End + 1)
		for i := range r.log.Slaves {
			r.log.Slaves[i].Held, r.log.Slaves[i].Heard = r.log.End-delay, r.clock
		}
	}
	return r
}

func (r *rig) hasReconnected() bool {
	required, _ := r.last["require"].(Require)
	return required.Reconnect
}

// loweredMaster returns a static master that waits for some slaves until 2 are in sync.
func loweredMaster(t *testing.T, acks int) *rig {
	return masterWithAcks(t, 2, 2, 2).forget().step(LowerAcks{Acks: acks, Expected: 2}).
		expect("stand, save, require, serve, open").expectAcks(acks, true).expectNumber(acks, 2)
}

func TestLoweringEndsWithinTheEpoch(t *testing.T) {
	for _, acks := range []int{0, 1} {
		r := loweredMaster(t, acks)
		epoch, shown := r.disk.Epochs.Last(), r.disk.Policy.Shown
		check(t, "the core looks at the slaves", r.Interval() > 0, true)
		r.connect("b", 100).keepUp(2*deadAfter, 0).expectNumber(acks, 2)
		r.connect("b c", r.log.End, r.log.End).keepUp(deadAfter-observation, 0).forget().expectNumber(acks, 2)
		r.keepUp(observation, 0).expect("require, save").expectNumber(2, 0)
		check(t, "the slaves connect again", r.hasReconnected(), true)
		check(t, "the epoch", r.disk.Epochs.Last(), epoch)
		if acks == 0 { // no slave has confirmed what consumers have seen since the lowering
			shown = r.log.Visible
			check(t, "the confirmed end", r.history().Confirmed, 100)
		}
		want := Policy{Acks: 2, Source: FromOptions, Confirms: true, Shown: shown, Cached: true}
		check(t, "the policy", r.disk.Policy, want)
		check(t, "the acknowledged end", r.acknowledged(), r.log.End)
		r.keepUp(2*deadAfter, 0).expect("")
	}
}

func TestOnlySlavesThatKeepUpEndALowering(t *testing.T) {
	for name, disturb := range map[string]func(r *rig){
		"a new connection": func(r *rig) { r.log.Slaves[1].Since = r.clock },
		"no connection": func(r *rig) {
			slaves := r.log.Slaves
			r.connect("").log.Slaves = slaves
		},
		"a lag":   func(r *rig) { r.keepUp(deadAfter/5+2*observation, 50) },
		"silence": func(r *rig) { r.wait(deadAfter/2 + 1) },
	} {
		t.Run(name, func(t *testing.T) {
			r := loweredMaster(t, 0).connect("b c", 100, 100).keepUp(deadAfter/2, 0)
			disturb(r)
			r.keepUp(deadAfter-2*observation, 0).expectNumber(0, 2).keepUp(4*observation, 0).expectNumber(2, 0)
		})
	}
	loweredMaster(t, 0).connect("b c", 100, 100).keepUp(2*deadAfter, 3).expectNumber(2, 0) // a short lag
}

func TestElectedLeaderEndsALoweringOnlyWithAStableSet(t *testing.T) {
	for name, row := range map[string]struct {
		change func(r *rig)
		want   bool
	}{
		"stable":              {func(*rig) {}, true},
		"not open":            {func(r *rig) { r.lead.open = false }, false},
		"not a member":        {func(r *rig) { r.lead.stored = members("a c") }, false},
		"the set changes":     {func(r *rig) { r.lead.change = &setChange{} }, false},
		"the set is in doubt": {func(r *rig) { r.lead.possible = [][]Member{members("a")} }, false},
		"a hand-over":         {func(r *rig) { r.lead.handOver = &handOver{} }, false},
		"an expired lease":    {func(r *rig) { r.election.lease.Until = r.now }, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, Config{Elected: true}, masterState())
			r.now, r.state.Policy, r.election.lease.Until = r.clock, Policy{Restore: 1}, r.clock+1
			r.lead = &leadership{open: true, inSyncSet: inSyncSet{stored: members("a b")}}
			r.seen.Slaves = []Slave{{Member: member("b"), Heard: r.clock}}
			row.change(r)
			r.advanceTrial()
			check(t, "the lowering ends", r.lead.trial.passed, row.want)
		})
	}
}

func TestLoweringOutlastsARestart(t *testing.T) {
	for options, want := range map[int]number{0: {0, 0}, 1: {1, 0}, 2: {1, 2}, 3: {1, 3}} {
		newRig(t, Config{Master: true, Acks: options}, loweredMaster(t, 1).disk).step().
			expectNumber(want.acks, want.restore)
	}
	newRig(t, Config{Master: true, Acks: 1}, loweredMaster(t, 0).disk).step().expectNumber(0, 1)
}

func TestTakeOverGetsTheLoweringOfTheLatestEpoch(t *testing.T) {
	for name, row := range map[string]struct{ ours, theirs, want number }{
		"the same":               {number{1, 3}, number{1, 3}, number{1, 3}},
		"its end was missed":     {number{1, 3}, number{3, 0}, number{3, 0}},
		"the other has missed":   {number{3, 0}, number{1, 3}, number{3, 0}},
		"the other has dropped":  {number{1, 3}, number{1, 0}, number{1, 3}},
		"this node has dropped":  {number{1, 0}, number{1, 3}, number{1, 3}},
		"an invalid one":         {number{-1, 2}, number{-1, 2}, number{0, 2}},
		"the options are higher": {number{0, 1}, number{0, 1}, number{0, 2}},
	} {
		t.Run(name, func(t *testing.T) {
			w, b := welcome("1m"), reportOf("b", Follower, "1m")
			w.Policy.Acks, w.Policy.Restore = row.ours.acks, row.ours.restore
			r := newRig(t, Config{Acks: 2, Replicas: []string{"m", "b"}}, slaveState())
			r.step(w, Promote{Force: row.want.acks == 0}).miss("m")
			for range 2 { // the survey and the fence
				b.Term, b.Acks, b.Restore = r.state.Term, row.theirs.acks, row.theirs.restore
				r.answer(b)
			}
			r.step(Copied{Address: "b"}).expectNumber(row.want.acks, row.want.restore)
		})
	}
}

func TestLaterRequestsReplaceALowering(t *testing.T) {
	const epoch = "stand, save, require, serve, open"
	for name, row := range map[string]struct {
		event   Event
		actions string
		want    number
	}{
		"the same":          {LowerAcks{Acks: 1}, "", number{1, 2}},
		"a lower one":       {LowerAcks{Acks: 0, Expected: 3}, epoch, number{0, 2}},
		"the former number": {LowerAcks{Acks: 2}, epoch, number{2, 0}},
		"a higher one":      {LowerAcks{Acks: 3}, "refuse", number{1, 2}},
		"for good":          {SetAcks{Acks: 1}, epoch, number{1, 0}},
	} {
		t.Run(name, func(t *testing.T) {
			loweredMaster(t, 1).step(row.event).expect(row.actions).expectNumber(row.want.acks, row.want.restore)
		})
	}
	loweredMaster(t, 1).step(SetAcks{Acks: 1}).expectAcks(1, true).
		step(LowerAcks{Acks: 1, Expected: 2}).expectNumber(1, 2)
}

func TestLowerAcksAtSlaveRestoresTheNumberOfItsTakeOver(t *testing.T) {
	r := slaveWithAcks(t, 0, 1, "m", "b").step(LowerAcks{Acks: 0}, Promote{}).miss("m")
	b := reportOf("b", Follower, "1m")
	for range 2 {
		b.Term, b.Acks = r.state.Term, 2
		r.answer(b)
	}
	r.step(Copied{Address: "b"}).expectNumber(0, 2)

	r = slaveWithAcks(t, 0, 1).step(LowerAcks{Acks: 1}) // it lowers nothing, so it overrules no later number
	check(t, "a choice", r.chosen, nil)
}

func TestLoweredMasterRemembersTheSlaveThatItWaitsFor(t *testing.T) {
	r := loweredMaster(t, 0).connect("b", 100).connect("").wait(2 * ForgetAfter)
	check(t, "the slaves", len(r.disk.Slaves), 1)
}

func TestRisingQuorumNeedsNoSlaveYet(t *testing.T) {
	slaves := []Slave{{Held: 7}}
	for want, q := range map[int64]Quorum{Never: {Rises: true}, 7: {Acks: 1, Rises: true}, -1: {}} {
		check(t, "the confirmed end", q.Confirmed(slaves), want)
	}
}
