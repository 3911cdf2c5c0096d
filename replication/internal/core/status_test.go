package core

import (
	"strings"
	"testing"
)

// The driver admits messages by the rules of a master only while Master is set.
func TestStatusTellsWhoIsTheMasterAndWhatItWaitsFor(t *testing.T) {
	const compares, stuck = "it compares", "it cannot change"
	fail := func(r *rig) *rig { return r.step(Failed{State: r.disk, Err: errTest}) }
	starting := func(s State) *rig { return newRig(t, Config{Master: true, Replicas: []string{"b"}}, s).step() }
	longer := reportOf("b", Follower, "2a")
	longer.Log = logOf("1m@0 2a@100", 400)
	again, ahead := newLeader(t), longer
	ahead.Log.Epochs = again.disk.Epochs
	handing := newLeader(t)
	handing.log.End = 150
	for name, row := range map[string]struct {
		*rig
		master  bool
		waiting string // a part of it
	}{
		"a slave":                 {newSlave(t, Config{}), false, ""},
		"… after a failed change": {fail(newSlave(t, Config{})), false, stuck},
		"a master":                {newMaster(t), true, ""},
		"… that is stuck":         {fail(newMaster(t)), true, stuck},
		"… that starts":           {starting(masterState()), true, compares},
		"… and copies":            {starting(masterState()).answer(longer), true, "it copies what it lacks from b"},
		"… without its replica":   {starting(slaveState()).miss("b"), true, "it waits for other nodes"},
		"an elected candidate":    {electedOver(t, "a b"), false, compares},
		"a new leader":            {electedOver(t, "a b").wait(patience), true, "the in-sync set does not have"},
		"a leader":                {newLeader(t), true, ""},
		"… that compares again":   {again.step(Joining{ahead}), true, compares},
		"… that hands over":       {handing.step(HandOver{}), true, "it hands over"},
	} {
		s := row.Status()
		check(t, name+" is the master", s.Master, row.master)
		if !strings.Contains(s.Waiting, row.waiting) || row.waiting == "" && s.Waiting != "" {
			t.Errorf("%s waits because %q, want %q", name, s.Waiting, row.waiting)
		}
	}
	check(t, "a master before its start", New(Config{Master: true}, masterState()).IsMaster(), false)
}

func TestStatusListsTheMembersThatKeepUp(t *testing.T) {
	inSync := func(r *rig) string { return strings.Join(r.Status().InSync, " ") }
	check(t, "a leader", inSync(newLeader(t).pass(deadAfter, "b")), "a b")
	check(t, "a new one", inSync(electedOver(t, "b a").wait(patience)), "a b")
	check(t, "a member", inSync(newMember(t, "a m")), "")
	check(t, "a static master", inSync(newMaster(t)), "")
	check(t, "the number of the group", newSlave(t, Config{}).Status().Acks, 1)
}

func TestStatusTellsWhyTheLeaseStaysVacant(t *testing.T) {
	r := newMember(t, "m").step(watched(2, 1, "", "m"))
	check(t, "while it is vacant", r.Status().Unelected, ErrNotInSync)
	check(t, "when another node has it", r.step(watched(3, 2, "m", "m")).Status().Unelected, nil)
}
