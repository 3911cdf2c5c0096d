package core

import (
	"strings"
	"testing"
)

// unnamed is the policy of a group that has only had the default.
func unnamed(acks int) Policy { return Policy{Acks: acks, Source: FromDefault} }

func (r *rig) expectPolicy(want Policy) *rig {
	r.t.Helper()
	p := r.disk.Policy
	check(r.t, "the saved policy", Policy{Acks: p.Acks, Restore: p.Restore, Changed: p.Changed, Source: p.Source}, want)
	check(r.t, "the reported number", r.Status().Acks, want.Acks)
	if r.role == Leader {
		check(r.t, "the required number", r.quorum.Acks, want.Acks)
	}
	return r
}

func TestDefaultOfAStaticMaster(t *testing.T) {
	one, chosen := []string{"b"}, Policy{Changed: true}
	for name, row := range map[string]struct {
		config     Config
		saved      Policy
		configured int
		want       Policy
	}{
		"no replica":           {Config{DefaultAcks: true}, Policy{}, 0, unnamed(0)},
		"only its own address": {Config{DefaultAcks: true, Replicas: []string{"a"}}, Policy{}, 0, unnamed(0)},
		"… in another form":    {Config{DefaultAcks: true, Replicas: []string{"self"}}, Policy{}, 0, unnamed(0)},
		"an unnamed 0":         {Config{DefaultAcks: true, Replicas: one}, Policy{}, 0, unnamed(1)},
		"a chosen 0":           {Config{DefaultAcks: true, Replicas: one}, chosen, 0, chosen},
		"an inherited default": {Config{DefaultAcks: true}, unnamed(1), 0, unnamed(1)},
		"the replica is gone":  {Config{DefaultAcks: true}, unnamed(1), 1, unnamed(0)},
		"a named 0":            {Config{Replicas: one}, unnamed(1), 1, Policy{Source: FromOptions}},
		"… that has ended": {Config{DefaultAcks: true, Replicas: one}, Policy{Changed: true, Source: FromOptions}, 0,
			Policy{Acks: 1, Changed: true, Source: FromDefault}},
		"a named 2 has ended": {Config{DefaultAcks: true, Replicas: one}, Policy{Acks: 2, Source: FromOptions}, 2,
			Policy{Acks: 1, Changed: true, Source: FromDefault}},
		"… at another node": {Config{DefaultAcks: true, Replicas: one}, Policy{Acks: 2}, 0,
			Policy{Acks: 2, Source: FromOptions}},
	} {
		t.Run(name, func(t *testing.T) {
			s := masterState()
			s.Policy, s.Configured, s.Names = row.saved, row.configured, map[string]string{"self": "a"}
			row.config.Master = true
			r := newRig(t, row.config, s).miss("a b self").expectPolicy(row.want)
			check(t, "the role", r.role, Leader)
			isOwn := row.want.Source == FromDefault && len(row.config.Replicas) > 0
			check(t, "the options that are saved ask for a slave", r.disk.Configured == 1, isOwn && row.want.Acks == 1)
			newRig(t, row.config, r.step(Closed{}).disk).miss("a b self").expectPolicy(row.want)
		})
	}
}

func TestSetAcksEndsTheDefaultEvenWithItsNumber(t *testing.T) {
	s := masterState()
	s.Policy = Policy{}
	r := newRig(t, Config{Master: true, DefaultAcks: true}, s).step(SetAcks{}, Closed{})
	r = newRig(t, Config{Master: true, DefaultAcks: true, Replicas: []string{"b"}}, r.disk).miss("b")
	check(t, "the replaced default", r.expectPolicy(Policy{Changed: true}).Status().ReplacedDefault, 1)
}

// leaderOver returns an open leader whose last master had a policy, and whose in-sync set is itself and some slaves.
func leaderOver(t *testing.T, config Config, p Policy, slaves string) *rig {
	w, set := welcome("1m"), "a "+slaves
	w.Policy, config.Elected = p, true
	r := newRig(t, config, slaveState()).step(watched(1, 1, "m", set), w, watched(2, 1, "", set))
	for _, name := range strings.Fields(slaves) {
		r.answer(reportOf(name, Follower, "1m"))
	}
	r.grant(2)
	for _, name := range strings.Fields(slaves) {
		r.answer(reportOf(name, Follower, "2a"))
	}
	return r.connect(slaves, 100, 100, 100, 100).forget()
}

func TestDefaultOfAnElectedLeader(t *testing.T) {
	byDefault, chosen := Config{DefaultAcks: true}, Policy{Changed: true}
	for name, row := range map[string]struct {
		config      Config
		slaves      string
		saved, want Policy
	}{
		"a pair":                 {byDefault, "b", Policy{}, unnamed(0)},
		"three":                  {byDefault, "b c", Policy{}, unnamed(1)},
		"four":                   {byDefault, "b c d", Policy{}, unnamed(1)},
		"five":                   {byDefault, "b c d e", unnamed(1), unnamed(2)},
		"the set has shrunk":     {byDefault, "b", unnamed(1), unnamed(1)},
		"the source was dropped": {byDefault, "b c", Policy{Acks: 1}, unnamed(1)},
		"a lowering": {byDefault, "b c d e", Policy{Restore: 1, Source: FromDefault},
			Policy{Restore: 2, Source: FromDefault}},
		"a chosen 0":  {byDefault, "b c", chosen, chosen},
		"another's 2": {byDefault, "b c", Policy{Acks: 2}, Policy{Acks: 2, Source: FromOptions}},
		"a named 0":   {Config{}, "b c", unnamed(1), Policy{Source: FromOptions}},
		"a named 1":   {Config{Acks: 1}, "b c d e", unnamed(2), Policy{Acks: 1, Source: FromOptions}},
		"… that is older": {Config{}, "b c", Policy{Acks: 1, Changed: true, Source: FromDefault},
			Policy{Acks: 1, Changed: true, Source: FromOptions}},
	} {
		t.Run(name, func(t *testing.T) {
			r := leaderOver(t, row.config, row.saved, row.slaves)
			check(t, "the role", r.expectPolicy(row.want).role, Leader)
		})
	}
}

func TestDefaultRisesWithinTheEpochAndReachesTheSlaves(t *testing.T) {
	r := leaderOver(t, Config{DefaultAcks: true}, Policy{}, "b").step(Stored{Epoch: 2}, Stored{Epoch: 2})
	epoch := r.disk.Epochs.Last()
	r.connect("b c", 100, 100).expectPolicy(unnamed(0)).forget()
	r.step(Stored{Epoch: 2}).expect("require, require, save, ask b, ask c").expectPolicy(unnamed(1))
	check(t, "the epoch", r.disk.Epochs.Last(), epoch)

	b, c := reportOf("b", Follower, "2a"), reportOf("c", Follower, "2a")
	b.Acks = 1
	r.answer(b, c).pass(idleInterval, "b c").expect("ask c")
}

func TestFollowerLearnsTheDefaultOfItsLeader(t *testing.T) {
	for name, row := range map[string]struct {
		change func(*Report)
		want   int
	}{
		"a rise":          {func(*Report) {}, 2},
		"an older report": {func(m *Report) { m.Acks = 0 }, 1},
		"another epoch":   {func(m *Report) { m.Log = logOf("1m@0 2m@100", 100) }, 1},
		"no leader":       {func(m *Report) { m.Role = Follower }, 1},
		"no default":      {func(m *Report) { m.AcksSource = FromOptions }, 1},
	} {
		m := reportOf("m", Leader, "1m")
		m.Acks, m.AcksSource = 2, FromDefault
		row.change(&m)
		check(t, name, newMember(t, "a b m").step(Heard{m}).disk.Policy.Acks, row.want)
	}
}

func TestOnlyARemovalLowersTheDefault(t *testing.T) {
	r := leaderOver(t, Config{DefaultAcks: true}, Policy{}, "b c").pass(deadAfter, "b").step(Stored{Epoch: 2})
	r.pass(2*ForgetAfter, "b").expectSlaves("b c").expectPolicy(unnamed(1))
	epoch := r.disk.Epochs.Last()
	r.step(Remove{Node: "c"}).expectPolicy(unnamed(0))
	check(t, "a later epoch", r.disk.Epochs.Last().After(epoch), true)
	r.answer(reportOf("b", Follower, "2a"))
	check(t, "the removal waits until the leader is open", r.removal != nil, true)
	check(t, "its error", r.connect("b", 100).done, nil)
	check(t, "it has ended", r.removal, nil)
}

func TestStaticPairThatGetsALeaseMayGoOnAlone(t *testing.T) {
	s := masterState()
	s.Policy, s.Slaves = unnamed(1), slaveList("b")
	r := newRig(t, Config{Elected: true, DefaultAcks: true}, s).step(watched(1, 0, "", "")).wait(deadAfter)
	r.answer(reportOf("b", Follower, "2a")).grant(3).answer(reportOf("b", Follower, "3a")).step(Copied{Address: "b"})
	check(t, "the role", r.expectPolicy(unnamed(0)).role, Leader)
}
