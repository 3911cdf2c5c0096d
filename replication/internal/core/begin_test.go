package core

import (
	"strings"
	"testing"
	"time"
)

// answerBothRounds answers the survey and the fence of a promotion, and ends the copies of documents.
func (r *rig) answerBothRounds(reports ...Report) *rig {
	for range 2 {
		for _, one := range reports {
			one.Prior, one.Term = one.Term, r.state.Term
			r.answer(one)
		}
	}
	for range reports {
		r.step(Copied{Address: r.last["copy"].(Copy).Address})
	}
	return r
}

func TestForcedPromotionReportsALossOnlyIfOneIsPossible(t *testing.T) {
	m, b := reportOf("m", Follower, "1m"), reportOf("b", Follower, "1m")
	m.Led = m.Term
	inDoubt := m
	inDoubt.Evidence = Doubtful
	for name, row := range map[string]struct {
		silent  string
		answers []Report
		want    bool
	}{
		"all answer":              {"", []Report{m, b}, false},
		"… and none has led":      {"", []Report{reportOf("m", Follower, "1m"), b}, false},
		"a slave is silent":       {"b", []Report{m}, false},
		"… and the master doubts": {"b", []Report{inDoubt}, true},
		"the master is silent":    {"m", []Report{b}, true},
	} {
		r := newSlave(t, Config{Replicas: []string{"b"}}).miss("b").step(Promote{Force: true})
		r.miss(row.silent).answerBothRounds(row.answers...)
		check(t, name+": the role", r.role, Leader)
		check(t, name+": a loss", r.Status().Loss != "", row.want)
	}

	r := newMember(t, "m").step(watched(2, 1, "", "m"), Promote{Force: true}).answer(m).grant(2)
	m.Prior, m.Term = m.Term, term("2a")
	r.answer(m).wait(time.Second)
	check(t, "a replaced in-sync set", r.Status().Loss != "", true)

	r = newRig(t, Config{Master: true, Force: true, Replicas: []string{"b"}}, slaveState()).miss("b")
	check(t, "the role of a forced start", r.role, Leader)
	check(t, "its loss", r.Status().Loss, "")
}

func TestOnlyAnOperatorMakesAPromotionOutlastTheOptions(t *testing.T) {
	check(t, "a master is promoted", newMaster(t).disk.Promoted, false)
	check(t, "an elected leader is", newLeader(t).disk.Promoted, false)
}

func TestSlaveWithTheNameOfItsLastMasterCanBePromoted(t *testing.T) {
	s := slaveState()
	s.Leader.Name = "a"
	r := newRig(t, Config{}, s).step(Promote{})
	check(t, "the role", r.role, Leader)
	check(t, "the former master", r.disk.Former, "")
}

func TestPromotionEndsADemotion(t *testing.T) {
	r := newMaster(t).step(Demote{}, Promote{}).answerBothRounds(reportOf("b", Follower, "2a"))
	check(t, "the role", r.role, Leader)
	check(t, "it has each record that it has sent", r.last["serve"].(Serve).Continues, false)
	r.step(Failed{State: r.disk, Err: errTest}).wait(idleInterval).miss("b")
	check(t, "the role after a failed change", r.role, Leader)
}

// Otherwise its owner could begin a new cluster when the lease has lost the in-sync set.
func TestGroupStaysMarkedAsElected(t *testing.T) {
	s := newLeader(t).disk
	check(t, "after an election", s.Elected, true)
	r := newRig(t, Config{Master: true}, s).miss("b c").wait(2 * deadAfter)
	check(t, "a static master has begun an epoch", r.disk.Epochs.Last().After(s.Epochs.Last()), true)
	check(t, "after that", r.disk.Elected, true)
}

func TestMasterAsksTheNodesThatDoNotFollowIt(t *testing.T) {
	r := newRig(t, Config{Master: true, Replicas: []string{"b", "own"}}, masterState())
	b := reportOf("b", Follower, "2a")
	r.answer(b).step(Answered{Address: "own", Report: r.Report()}, Copied{Address: "b"}).forget()
	r.wait(idleInterval - 1).expect("")
	r.wait(1).expect("ask b").answer(b)
	r.log.Slaves = []Slave{{Member: member("b"), Held: -1}}
	r.wait(idleInterval).expect("")
}

func TestPromotedNodeForgetsTheFormerMasterOnceItFollows(t *testing.T) {
	r := newSlave(t, Config{}).step(Promote{}).miss("m")
	check(t, "before", r.disk.Former, "m")
	check(t, "after", r.connect("m", -1).disk.Former, "")

	// Neither the master nor its slave has a name or an address.
	r = newRig(t, Config{RocketMQ: true}, slaveState()).step(Promote{Force: true}).forget()
	r.log.Slaves = []Slave{{Held: -1}}
	r.step().expect("")
	check(t, "the role", r.role, Leader)
}

func TestMasterRefusesToReplaceAWholeConfirmedLog(t *testing.T) {
	s := masterState()
	s.Epochs = epochs("1m@0 2a@0")
	r, b := newRig(t, Config{Master: true}, s).step().forget(), reportOf("b", Follower, "2a")
	b.Log.Confirmed = 100
	r.step(Joining{b}).expect("refuse")
}

func TestMasterTriesOnceForEachSlaveToCopyUnconfirmedRecords(t *testing.T) {
	r := newRig(t, Config{Master: true, Acks: 1}, masterState()).step()
	tries := func(names string) (tried string) {
		for _, name := range strings.Fields(names) {
			report := reportOf(name, Follower, "2a")
			report.Log = History{Epochs: r.disk.Epochs, End: 200}
			if r.step(Joining{report}); r.role == Candidate {
				tried += name
			}
			check(t, "the role after "+name+" has failed", r.miss(name).role, Leader)
		}
		return tried
	}
	check(t, "the attempts", tries("b c b d e b c d e"), "bcde")
	check(t, "beyond the limit of slaves", tries("f b"), "fb")
}

func TestMasterWhoseCopyWasInterruptedWaitsForTheRest(t *testing.T) {
	r, b := newMaster(t), reportOf("b", Follower, "2a")
	b.Log = History{Epochs: r.disk.Epochs, End: 300}
	r.step(Joining{b}).answer(b).expect("stand, refuse, ask b, save, copy b")
	r.step(Welcomed{Address: "b", Copy: true, Epochs: b.Log.Epochs, Keep: 200, From: 200, End: 300})
	check(t, "the term and the master after the offer", r.disk.holdsTerm() && r.disk.Leader == Member{}, true)
	r.step(Copied{Address: "b", Err: errTest}).wait(2 * deadAfter).miss("b").wait(2 * deadAfter)
	check(t, "the role", r.role, Candidate)
}

func TestOnlyAnElectedLeaderNeedsAnInSyncSet(t *testing.T) {
	check(t, "a master", newMaster(t).quorum.Elected, false)
	check(t, "an elected leader", newLeader(t).quorum.Elected, true)
}

func TestOpenLeaderDoesNotPollForAcknowledgements(t *testing.T) {
	check(t, "the interval", newMaster(t).connect("b", 200).Interval(), idleInterval/4)
}
