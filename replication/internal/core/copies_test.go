package core

import (
	"maps"
	"strings"
	"testing"
)

// copiedState returns the state of a copy of the slave a, which knows the nodes m and b.
func copiedState() State {
	s := slaveState()
	s.Files, s.Slaves = "other files", map[string]string{"m": "m", "b": "b"}
	return s
}

func TestCopyKeepsOnlyTheAddressesOfItsOptions(t *testing.T) {
	s := copiedState()
	s.Master, s.Former, s.FormerName = "m", "f", "f"
	r := newRig(t, Config{Replicas: []string{"b"}}, s).step()
	check(t, "the slaves", maps.Equal(r.disk.Slaves, map[string]string{"m": "<address of m>", "b": "b"}), true)
	check(t, "the other addresses", r.disk.Master+r.disk.Leader.Address+r.disk.Former,
		"<address of m><address of m><address of f>")
}

func TestCopyDropsItsAddressesAlthoughItsFirstSaveFails(t *testing.T) {
	r := newRig(t, Config{}, copiedState()).step(Failed{State: copiedState(), Err: errTest}).wait(idleInterval)
	r.forget().step(Promote{Force: true})
	check(t, "the requests", strings.Join(r.did, ", "), "ask <address of m>, ask <address of b>")
}

func TestStoreWithoutFileIdentitiesIsACopyAtAnotherAddress(t *testing.T) {
	for address, isCopy := range map[string]bool{"a": false, "elsewhere": true} {
		s := slaveState()
		s.Files, s.Opened = "", "mount"
		c := New(Config{Name: "a", Address: address}, s)
		check(t, "it drops the leader at "+address, IsDropped(c.state.Leader.Address), isCopy)
	}
}

func TestCopyFollowsOnlyAHolderThatRuns(t *testing.T) {
	start := func(config Config) *rig {
		config.Elected = true
		return newRig(t, config, copiedState()).step().forget().step(watched(1, 1, "m", "a m"))
	}
	doubting := func() *rig { return start(Config{}).expect("save, follow <address of m>") }
	doubting().step(Held{Epoch: 1}).expect("follow m")
	doubting().step(Held{Epoch: 0}, watched(2, 1, "m", "a b m")).expect("")
	doubting().step(watched(2, 2, "m", "a m")).expect("save, follow m")
	start(Config{LeaseDropsAddresses: true}).expect("save, follow m")
}

func TestSlaveKeepsAnAddressThatItsLeaderHasDropped(t *testing.T) {
	r := newSlave(t, Config{}).step(Listed{Slaves: map[string]string{"b": "b"}})
	r.step(Listed{Slaves: map[string]string{"b": DroppedAddress("b"), "c": DroppedAddress("c")}})
	check(t, "the slaves", maps.Equal(r.disk.Slaves, map[string]string{"b": "b", "c": "<address of c>"}), true)
}

func TestCopiesReportALossUnlessOneCoversTheLastTerm(t *testing.T) {
	hasLed := func(b *Report) { b.Covered, b.Led = 1, term("1b") }
	for name, row := range map[string]struct {
		lease   int64 // its epoch when the copy of a starts
		change  func(b *Report)
		reports bool
	}{
		"b has led last":                  {1, hasLed, false},
		"b has then taken the lease":      {3, func(b *Report) { hasLed(b); b.Unused = Terms{1, 3} }, false},
		"… after another node":            {3, func(b *Report) { hasLed(b); b.Unused = Terms{2, 3} }, true},
		"b has taken it since the copy":   {2, func(b *Report) { hasLed(b); b.FirstEpoch = 1 }, false},
		"a later term has followed":       {2, hasLed, true},
		"no store was closed":             {1, func(*Report) {}, true},
		"another node has got the term":   {1, func(b *Report) { b.Unused = Terms{0, 1} }, true},
		"b has begun to copy another log": {2, func(b *Report) { b.Covered, b.Behind = 2, true }, true},
	} {
		b, s := reportOf("b", Follower, "1m"), copiedState()
		b.Evidence, s.Doubt, s.Files = Doubtful, CopiedFiles, thisMachine.Files
		s.FirstEpoch = row.lease
		row.change(&b)
		check(t, name, elect(t, s, watched(1, row.lease, "", "a b"), b).Status().Loss != "", row.reports)
	}
}

func TestCloseRecordsTheTermThatMayHaveBeenGranted(t *testing.T) {
	unused := func(events ...Event) Terms { return newAcquirer(t).step(events...).step(Closed{}).disk.Unused }
	check(t, "without an answer", unused(Acquired{Err: errTest}), Terms{1, 2})
	check(t, "after a refusal", unused(Acquired{Err: ErrLeaseTaken}), Terms{})
	check(t, "after another election", unused(Acquired{Err: errTest}, watched(3, 2, "b", "a b")), Terms{})
	check(t, "after a welcome", unused(welcome("1m")), Terms{})
	again := newAcquirer(t).step(Acquired{Err: errTest}, watched(3, 2, "", "a b")).wait(hesitation).miss("b")
	check(t, "after a second request", again.step(Closed{}).disk.Unused, Terms{1, 3})
	check(t, "after it has led", newLeader(t).step(Closed{}).disk.Unused, Terms{})
}
