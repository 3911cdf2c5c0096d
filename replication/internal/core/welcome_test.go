package core

import "testing"

func TestRestoredSlaveAsksForTheTermsThatItHasForgotten(t *testing.T) {
	s := slaveState()
	s.Names = map[string]string{"b": "b"}
	r := newRig(t, Config{Replicas: []string{"b"}}, s).step().expect("save, follow, ask b")
	r.answer(reportOf("b", Follower, "2b")).forget().step(welcome("1m")).expect("refuse")
}

func TestWelcomeWithoutAbandonedRecordsKeepsTheEnd(t *testing.T) {
	for _, keep := range []int64{100, 150} {
		r, w := newSlave(t, Config{}), welcome("1m")
		w.Keep = keep
		r.step(w).expect("truncate 100, save")
		check(t, "a notice", r.last["notice"], nil)
	}
}

func TestTermIsAboveTheEpochsThatAWelcomeHasRemoved(t *testing.T) {
	s := slaveState()
	s.Epochs = epochs("1m@0 7m@100")
	r := newRig(t, Config{}, s).step(welcome("1m"), Promote{}).miss("m")
	check(t, "the term", r.disk.Term, term("8a!"))
}

func TestSecondWelcomeKeepsThePriorTerm(t *testing.T) {
	r := newSlave(t, Config{}).step(welcome("2b"), welcome("2b")).expect("truncate 100, save, truncate 100, save")
	check(t, "the prior term", r.Report().Prior, term("1m"))
}

func TestRecordsOfRocketMQBeginNoFirstEpoch(t *testing.T) {
	r := newRig(t, Config{RocketMQ: true}, slaveState()).step(Foreign{From: 100})
	r.step(Welcomed{Keep: 100, From: 100, End: 100}).forget()
	r.step(Foreign{From: 100}).expect("")
}
