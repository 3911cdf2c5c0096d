package core

import (
	"log/slog"
	"testing"
)

// slaveWithAcks returns a follower of m with a number of slaves in its options, and one of its group.
func slaveWithAcks(t *testing.T, options, group int, replicas ...string) *rig {
	w := welcome("1m")
	w.Policy.Acks = group
	return newRig(t, Config{Acks: options, Replicas: replicas}, slaveState()).step(w)
}

// masterWithAcks starts a master that has led with the number configured in its options.
func masterWithAcks(t *testing.T, options, configured, group int, replicas ...string) *rig {
	s := masterState()
	s.Configured, s.Policy.Acks = configured, group
	return newRig(t, Config{Master: true, Acks: options, Replicas: replicas}, s).step()
}

// expectAcks checks the number of a leader, and whether it has warned of a lower one since the last check.
func (r *rig) expectAcks(want int, warns bool) *rig {
	r.t.Helper()
	check(r.t, "the role", r.role, Leader)
	check(r.t, "the saved, required and reported numbers",
		[3]int{r.disk.Policy.Acks, r.quorum.Acks, r.Status().Acks}, [3]int{want, want, want})
	n, _ := r.last["notice"].(Notice)
	check(r.t, "a warning", n.Level == slog.LevelWarn && n.Attrs[1].Equal(slog.Int("in-sync", want)), warns)
	delete(r.last, "notice")
	return r
}

func TestMasterLowersAcksOnlyIfItsOptionsWereLowered(t *testing.T) {
	for name, row := range map[string]struct{ options, configured, group, want int }{
		"the same options":              {2, 2, 2, 2},
		"… below the group":             {1, 1, 2, 2},
		"higher options":                {3, 2, 2, 3},
		"… that are below the group":    {1, 0, 2, 2},
		"lower options":                 {1, 2, 2, 1},
		"options that were never saved": {0, 0, 1, 1},
	} {
		t.Run(name, func(t *testing.T) {
			r := masterWithAcks(t, row.options, row.configured, row.group)
			r.expectAcks(row.want, row.want < row.group)
			check(t, "the saved options", r.disk.Configured, row.options)
			check(t, "the epoch continues", r.disk.Own == "2a", row.want >= row.group)
		})
	}
}

func TestMasterTellsThatTheGroupOverrulesItsOptions(t *testing.T) {
	for options, want := range map[int]bool{1: true, 2: false} {
		_, tells := masterWithAcks(t, options, options, 2).last["notice"]
		check(t, "a notice", tells, want)
	}
}

func TestNewLeaderKeepsTheAcksOfTheGroup(t *testing.T) {
	r := slaveWithAcks(t, 0, 2)
	r.state.Configured = 2 // of its own time as the master
	r.step(Promote{}).miss("m").expectAcks(2, false)

	s := slaveState()
	s.Configured = 1
	r = newRig(t, Config{Elected: true}, s).step(watched(1, 1, "m", "a m"), welcome("1m"), watched(2, 1, "", "a m"))
	r.grant(2).expectAcks(1, false)
}

func TestTakeOverGetsTheAcksOfTheLatestEpoch(t *testing.T) {
	const earlier, same, later, latest = "1m@0", "1m@0 2m@100", "1m@0 3m@100", "1m@0 4m@100"
	type answer struct {
		epochs string
		acks   int
	}
	for name, row := range map[string]struct {
		b, c answer
		want int
	}{
		"earlier epochs":         {answer{earlier, 3}, answer{earlier, 1}, 2},
		"a later one with more":  {answer{same, 2}, answer{later, 3}, 3},
		"a later one with fewer": {answer{later, 1}, answer{same, 2}, 1},
		"two later ones":         {answer{latest, 3}, answer{later, 1}, 3},
		"a copy of the same one": {answer{same, 3}, answer{same, 1}, 3},
	} {
		t.Run(name, func(t *testing.T) {
			r := slaveWithAcks(t, 0, 2, "m", "b", "c")
			r.state.Epochs = epochs(same)
			r.step(Promote{}).miss("m")
			for range 2 { // the survey and the fence
				for name, one := range map[string]answer{"b": row.b, "c": row.c} {
					report := reportOf(name, Follower, "1m")
					report.Term, report.Log, report.Acks = r.state.Term, logOf(one.epochs, 100), one.acks
					r.answer(report)
				}
			}
			r.step(Copied{Address: "b"}, Copied{Address: "c"}).expectAcks(row.want, false)
		})
	}
}

func TestLeaderTakesNoAcksFromItsSlaves(t *testing.T) {
	r, b := masterWithAcks(t, 0, 0, 2, "b").miss("b"), reportOf("b", Follower, "2a")
	b.Log = logOf("1m@0 9a@100", 200)
	b.Log.Epochs[1].Term = 2
	r.wait(idleInterval).answer(b).step(Joining{b}).expectAcks(2, false)
	check(t, "the number of the epoch", r.disk.Epochs.Last().Number, 10)
}

func TestSetAcksAtLeaderBeginsAnEpoch(t *testing.T) {
	r := masterWithAcks(t, 2, 2, 2).forget()
	r.step(SetAcks{Acks: 2}).expect("")
	for _, acks := range []int{3, 1, 0} {
		last, had := r.disk.Epochs.Last(), r.disk.Policy.Acks
		r.step(SetAcks{Acks: acks}).expect("stand, save, require, serve, open").expectAcks(acks, acks < had)
		check(t, "a later epoch", r.disk.Epochs.Last().After(last), true)
		check(t, "it is forced", r.disk.Epochs.Last().Forced, false)
	}
}

func TestSetAcksBetweenTwoEpochsJoinsTheNextOne(t *testing.T) {
	r := masterWithAcks(t, 2, 2, 2)
	r.renumber(true)
	r.execute(r.Step(r.clock, SetAcks{Acks: 1}))
	r.step().expectAcks(1, true)
	check(t, "the epoch is still forced", r.disk.Epochs.Last().Forced, true)
}

func TestRestartWithTheSameOptionsKeepsRaisedAcks(t *testing.T) {
	r := masterWithAcks(t, 1, 1, 1).step(SetAcks{Acks: 2}, Closed{})
	newRig(t, Config{Master: true, Acks: 1}, r.disk).step().expectAcks(2, false)

	// A program that keeps the lowered number in its options has not lowered them again.
	r = masterWithAcks(t, 2, 2, 2).step(SetAcks{Acks: 0}, SetAcks{Acks: 1}, Closed{})
	newRig(t, Config{Master: true}, r.disk).step().expectAcks(1, false)
}

func TestSetAcksAtSlaveHoldsUntilTheGroupHasAnotherNumber(t *testing.T) {
	for group, want := range map[int]int{2: 1, 3: 3} {
		r, w := slaveWithAcks(t, 2, 2).step(SetAcks{Acks: 1}), welcome("1m")
		w.Policy.Acks = group
		r.step(w, Promote{}).miss("m").expectAcks(want, want < group)
	}
	slaveWithAcks(t, 0, 1).step(Promote{}).miss("m").expectAcks(1, false)
}

func TestSetAcksLowersTheNumberOnce(t *testing.T) {
	r, b := masterWithAcks(t, 2, 2, 2).step(SetAcks{Acks: 1}).expectAcks(1, true), reportOf("b", Follower, "2a")
	b.Log, b.Acks = History{Epochs: r.disk.Epochs, End: 200}, 2
	r.step(Joining{b})
	b.Log.End = 100
	r.answer(b).step(Copied{Address: "b"})
	check(t, "the number after the next take-over", r.disk.Policy.Acks, 2)
}
