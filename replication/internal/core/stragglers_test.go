package core

import "testing"

func TestPauseOfTheLeaderIsNotBlamedOnASlave(t *testing.T) {
	limit := MaxSilence(deadAfter)
	outrun := func() *rig { return newBusyLeader(t).connect("b c", 150, 100) }
	outrun().wait(maxBlindness).expectAfter(limit-maxBlindness, "require, store ab")
	outrun().wait(limit).expect("")
}

func TestIdleLeaderDropsAKilledSlaveOnceTheOtherOneHasAnswered(t *testing.T) {
	r := newLeader(t).connect("b", 100).wait(patience).expect("require")
	r.log.Slaves[0].Heard = r.clock
	r.step().expect("store ab")
	check(t, "records wait until the lease has answered", needed(r.quorum), "bc")
}

func TestSlaveThatCannotJoinReplacesNoStraggler(t *testing.T) {
	r := newPairLeader(t)
	r.log.End, r.log.Slaves = 3*joinDistance, nil
	r.attach(Slave{Member: member("d"), Held: 200, Since: r.clock, Heard: r.clock}).expect("save")
}
