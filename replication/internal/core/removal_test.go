package core

import (
	"errors"
	"testing"
)

// runningAs returns the report of a slave of newMaster in a run.
func runningAs(name, run string) Heard {
	r := reportOf(name, Follower, "2a")
	r.Run = run
	return Heard{Report: r}
}

func TestRunningSlaveIsDisconnectedAndReturnsOnlyInALaterRun(t *testing.T) {
	r := newMaster(t).step(runningAs("c", "first")).connect("b c", 100, 200).forget()
	check(t, "the departing run before the request", r.Status().Departing, "")
	r.step(Remove{Node: "c"}).expect("disconnect")
	check(t, "the departing run", r.Status().Departing, "first")
	r.wait(patience).expect("disconnect")
	r.connect("b", 100)
	check(t, "it is removed while only it has the log", r.disk.Removals.Bars("first"), false)
	r.connect("b", 200)
	check(t, "it is removed", r.disk.Removals.Bars("first"), true)
	check(t, "the label at its address", r.disk.Removals.LabelAt("c"), "c")

	r.connect("b c", 200, -1)
	check(t, "it returns in the same run", r.disk.Removals.Nodes[0].Returns, false)
	r.step(runningAs("c", "second"))
	check(t, "it returns in the next run", r.disk.Removals.Nodes[0].Returns, true)
}

func TestConnectedSlaveStaysUnlessItCanBeKeptOut(t *testing.T) {
	for name, row := range map[string]struct {
		run      string
		ifSilent bool
	}{"it tells no run": {}, "it was taken for silent": {"first", true}} {
		r := newMaster(t).step(runningAs("c", row.run)).connect("b c", 200, 200)
		r.step(Remove{Node: "c", IfSilent: row.ifSilent}).wait(idleInterval)
		check(t, name+": the removal is refused", errors.Is(r.done, ErrNotRemovable), true)
		check(t, name+": the end of its connection", r.last["disconnect"], nil)
	}
}

func TestRepeatedRemovalKeepsTheRun(t *testing.T) {
	r := newMaster(t).connect("b", 200)
	r.state.Removals.Nodes = []Removed{{Name: "c", Run: "first"}}
	r.step(Remove{Node: "c"})
	check(t, "the run stays out", r.disk.Removals.Bars("first"), true)
}

func TestRemovedNodeTakesOverOnlyInALaterRun(t *testing.T) {
	for run, isOut := range map[string]bool{"new": true, "earlier": false} {
		leader := reportOf("m", Leader, "1m")
		leader.Removals = Removals{Term: 1, Changes: 1, Nodes: []Removed{{Name: "a", Run: run}}}
		r := newSlave(t, Config{Elected: true}).step(Heard{Report: leader})
		check(t, run+": it has ended its connection", !r.log.Linked, isOut)
		r.step(Watched{Cluster{Revision: 1, Epoch: 1, InSync: members("a m")}}).wait(10 * deadAfter)
		check(t, run+": it stands for election", r.attempt != nil, !isOut)
		r.step(Promote{Force: true})
		check(t, run+": its promotion is refused", errors.Is(r.done, ErrRemoved), isOut)
	}
}
