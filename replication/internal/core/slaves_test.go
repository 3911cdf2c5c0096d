package core

import (
	"errors"
	"maps"
	"strings"
	"testing"
	"time"
)

// slaveList returns the addresses of some nodes, by name.
func slaveList(names string) map[string]string {
	list := map[string]string{}
	for _, name := range strings.Fields(names) {
		list[name] = name
	}
	return list
}

func (r *rig) expectSlaves(names string) *rig {
	r.t.Helper()
	if want := slaveList(names); !maps.Equal(r.disk.Slaves, want) {
		r.t.Fatalf("the saved slaves are %v, want %v", r.disk.Slaves, want)
	}
	return r
}

// expectShared checks the last list that was shared since the last check. Without names, there must be none.
func (r *rig) expectShared(names string) *rig {
	r.t.Helper()
	share, shared := r.last["share"].(Share)
	if want := slaveList(names); shared != (names != "") || !maps.Equal(share.Slaves, want) {
		r.t.Fatalf("shared: %t, the list %v; want %q", shared, share.Slaves, names)
	}
	delete(r.last, "share")
	return r
}

func TestLeaderComesToRestIfItsListHasNoRoomForAMember(t *testing.T) {
	r := newLeader(t).pass(1, "b").connect("b d e f", 100, 100, 100, 100).expect("require, save, store abcdef")
	r.expectSlaves("b d e f")
	check(t, "the member keeps up", r.keepsUp(member("c")), true)
}

func TestLeaderKnowsTheMembersOfItsSetForAnHour(t *testing.T) {
	r := newMember(t, "a m")
	r.wait(2 * ForgetAfter).step(watched(2, 1, "", "a m")).grant(2).expectSlaves("m")

	r = newLeader(t).pass(ForgetAfter-1, "b").expectSlaves("b c")
	r.pass(1, "b").expectSlaves("b")
}

func TestNewLeaderForgetsNoSlaveInItsFirstHour(t *testing.T) {
	r := newMember(t, "a m").step(Listed{Slaves: slaveList("c m")})
	r.wait(2 * ForgetAfter).step(watched(2, 1, "", "a m")).grant(2).wait(patience)
	r.pass(0, "m").pass(ForgetAfter-1, "m").expectSlaves("c m")
	r.pass(1, "m").expectSlaves("m")
}

func TestLeaderKeepsTheLatestAddressOfAMember(t *testing.T) {
	r := newLeader(t)
	r.log.Slaves[1].Address = "moved"
	check(t, "the address", r.step().connect("b", 100).disk.Slaves["c"], "moved")
}

func TestMasterKeepsASlaveThatHasJustLeft(t *testing.T) {
	r := newMaster(t).wait(ForgetAfter).connect("b c", 200, 200)
	r.connect("b d", 200, 200).wait(1).expectSlaves("b c d")

	r.attach(Slave{Member: Member{ID: "idc", Name: "c"}, Held: 200}).expectSlaves("b c d")

	newMaster(t).connect("b c", -1, 200).expectSlaves("c")
}

func TestMasterKeepsNoHistoryOfForgottenSlaves(t *testing.T) {
	r := newMaster(t)
	for _, name := range strings.Fields("b c d e f g h") {
		r.wait(time.Second).connect(name, 200)
	}
	check(t, "the histories", len(r.expectSlaves("e f g h").lead.progress), 4)
}

// A slave that has left may have been promoted.
func TestMasterAsksASlaveThatHasLeft(t *testing.T) {
	newMaster(t).connect("b c", 200, 200).expect("save").connect("b", 200).expect("ask c")
}

func TestLeaderSharesWhatItKnows(t *testing.T) {
	newMaster(t).expectShared("") // an empty list would replace those of the slaves

	s := masterState()
	s.Slaves = slaveList("b")
	r := newRig(t, Config{Master: true}, s).step().miss("b").expectShared("b").step().expectShared("")
	r.step(Listed{Slaves: slaveList("b")}).expectShared("")
	r.step(Listed{Slaves: map[string]string{"b": "old"}}).expectSlaves("b").expectShared("b")
	r.step(Listed{Slaves: slaveList("c")}).expectSlaves("b c").expectShared("b c")

	r = newLeader(t).expectShared("a b c")
	r.config.Address = ""
	r.connect("b c d", 100, 100, 0).expectShared("b c d")
}

func TestListReplacesOnlyThatOfAFollower(t *testing.T) {
	r := newSlave(t, Config{}).step(Listed{Slaves: slaveList("a b")}).expect("save").expectSlaves("b")
	r.step(Listed{Slaves: slaveList("a b")}).expect("")
	r.step(Listed{Slaves: slaveList("c")}).expect("save").expectSlaves("c")
	check(t, "it has the contacts of the list", r.contactAt("b") == nil && r.contactAt("c") != nil, true)

	s := masterState()
	s.Slaves = slaveList("b")
	r = newRig(t, Config{Master: true}, s).step(Listed{Slaves: slaveList("c")}).expectSlaves("b c")
	r.step(Listed{}) // the document "null"
	check(t, "the role", r.role, Candidate)
}

func TestPromotionStillCountsTheMasterAfterAList(t *testing.T) {
	r := newSlave(t, Config{}).step(Promote{}, Listed{Slaves: slaveList("b")}).miss("b m")
	check(t, "the promotion is refused", errors.Is(r.done, ErrIncomplete), true)
}
