package core

import (
	"testing"
	"time"
)

// The driver sets no timer for 0, so a node that waits for a time would wait for ever.
func TestNodeIsObservedWhileItWaitsForATime(t *testing.T) {
	const often, seldom = patience / 4, idleInterval / 4
	behind := welcome("1m")
	behind.End = 200
	impatient := newMember(t, "a m")
	impatient.config.DeadAfter = 100 * time.Millisecond
	for name, row := range map[string]struct {
		*rig
		want Time
	}{
		"a slave":                  {newSlave(t, Config{}), 0},
		"… that knows others":      {newSlave(t, Config{Replicas: []string{"b"}}), seldom},
		"… after a failed change":  {newSlave(t, Config{}).step(Failed{State: slaveState(), Err: errTest}), seldom},
		"… that catches up":        {newSlave(t, Config{}).step(behind), often},
		"… that is promoted":       {newSlave(t, Config{}).step(Promote{}), often},
		"… that leaves":            {newSlave(t, Config{}).step(Leave{}), often},
		"a master":                 {newMaster(t), seldom},
		"a member":                 {newMember(t, "a m"), often},
		"… with a short DeadAfter": {impatient, 5 * time.Millisecond},
		"a leader during a join":   {newLeader(t).connect("b c d", 100, 100, 99), 5 * time.Millisecond},
	} {
		check(t, name, row.Interval(), row.want)
	}
}

// The changes of a step can fail, and make its observation an old one.
func TestLeaseWaitsForAStepWithoutOtherActions(t *testing.T) {
	r := newLeader(t)
	r.clock += deadAfter
	r.execute(r.Step(r.clock, &r.log))
	check(t, "the lease is renewed next", r.expect("require").step().last["renew"] != nil, true)
}

func TestSlaveCatchesUpDuringItsSurvey(t *testing.T) {
	w := welcome("1m")
	w.End = 200
	r := newSlave(t, Config{}).step(w, Promote{}).forget()
	r.grow(200)
	check(t, "the end of the copy", r.step().expect("save").disk.Incomplete, 0)
}

func TestOptionsOfAStaticMasterDoNotCountWithALease(t *testing.T) {
	newRig(t, Config{Elected: true, Master: true}, slaveState()).step().expect("save, follow")

	s := masterState()
	s.Master = "b"
	r := newRig(t, Config{Elected: true, Master: true, Force: true}, s).step().expect("save, follow")
	check(t, "the node that has replaced it", r.disk.Master, "b")
}

func TestFailedChangeResetsThePriorTermAsARestartDoes(t *testing.T) {
	r := newSlave(t, Config{}).step(Heard{reportOf("b", Candidate, "3b")})
	check(t, "before", r.Report().Prior, term("1m"))
	check(t, "after", r.step(Failed{State: r.disk, Err: errTest}).Report().Prior, term("3b"))
}

func TestFailedChangeRaisesNoDoubtByItself(t *testing.T) {
	r := newSlave(t, Config{})
	check(t, "the evidence", r.step(Failed{State: r.disk, Err: errTest}).Report().Evidence, Current)
}

func TestReportTellsThatTheNodeLeaves(t *testing.T) {
	r := newMember(t, "a m")
	check(t, "before", r.Report().Leaving, false)
	check(t, "after", r.step(Leave{}).Report().Leaving, true)
}
