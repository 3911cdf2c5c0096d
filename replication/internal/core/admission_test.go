package core

import (
	"slices"
	"testing"
)

// The master knows b and c. The node b has a new disk, and c may have been promoted with the former one.
func TestMasterAdmitsSlaveThatHasLostItsState(t *testing.T) {
	answers := func(r *rig, _ *Report) { r.answer(reportOf("c", Follower, "2a")) }
	force := func(r *rig, b *Report) { r.step(Joining{*b}, Promote{Force: true}) }
	for name, row := range map[string]struct {
		change   func(r *rig, b *Report)
		admitted bool
	}{
		"c is silent":          {func(*rig, *Report) {}, false},
		"c answers":            {answers, true},
		"… long ago":           {func(r *rig, b *Report) { answers(r, b); r.wait(deadAfter + 1) }, false},
		"… but not again":      {func(r *rig, b *Report) { answers(r, b); r.miss("c") }, false},
		"c follows":            {func(r *rig, _ *Report) { r.connect("c", 0) }, true},
		"… on a dead link":     {func(r *rig, _ *Report) { r.connect("c", 0).wait(deadAfter + 1) }, false},
		"c has just connected": {func(r *rig, _ *Report) { r.connect("c", -1) }, true},
		"d follows":            {func(r *rig, _ *Report) { r.connect("d", 0) }, true},
		"d has just connected": {func(r *rig, _ *Report) { r.connect("d", -1) }, false},
		"the former b follows": {func(r *rig, _ *Report) { r.connect("b", 0) }, false},
		"no slave is needed":   {func(r *rig, _ *Report) { r.step(SetAcks{}) }, true},
		"b has its state":      {func(_ *rig, b *Report) { b.Acks = 1 }, true},
		"b vouches":            {func(_ *rig, b *Report) { b.Evidence = Likely }, true},
		"a new node":           {func(_ *rig, b *Report) { b.Member = member("d") }, true},
		"force":                {force, true},
		"… before c returned":  {func(r *rig, b *Report) { force(r, b); r.connect("b c", 0, 0).connect("") }, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, Config{Master: true, Replicas: []string{"b", "c"}, Acks: 1}, masterState())
			r.miss("b c")
			b := Report{Member: member("b")}
			row.change(r, &b)
			r.forget().step(Joining{b})
			check(t, "b is admitted", !slices.Contains(r.did, "refuse"), row.admitted)
		})
	}
}
