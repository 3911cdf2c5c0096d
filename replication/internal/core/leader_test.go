package core

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestFirstRole(t *testing.T) {
	for name, row := range map[string]struct {
		config Config
		change func(s *State)
		want   string
	}{
		"a master":            {Config{Master: true}, func(*State) {}, "save, save, require, serve, open"},
		"… that was replaced": {Config{Master: true}, func(s *State) { s.Master = "b" }, "save, follow b"},
		"… with force": {
			Config{Master: true, Force: true}, func(s *State) { s.Master = "b" }, "save, save, require, serve, open",
		},
		"… with a lease":      {Config{Master: true, Elected: true}, func(*State) {}, "save, follow"},
		"a slave":             {Config{}, func(*State) {}, "save, follow"},
		"a slave with force":  {Config{Force: true}, func(s *State) { s.Master = "b" }, "save, follow b"},
		"… that was promoted": {Config{}, func(s *State) { s.Promoted = true }, "save, save, require, serve, open"},
		"… in a copy":         {Config{}, func(s *State) { s.Incomplete = 200 }, "save, follow"},
		"a master in a copy":  {Config{Master: true}, func(s *State) { s.Incomplete = 200 }, "refuse"},
		"… with a replica": {
			Config{Master: true, Replicas: []string{"b"}}, func(s *State) { s.Incomplete = 200 }, "save, stand, ask b",
		},
		"… and force": {
			Config{Master: true, Force: true}, func(s *State) { s.Incomplete = 200 },
			"save, save, require, serve, open",
		},
		"a former slave": {Config{Master: true}, func(s *State) { *s = slaveState() }, "refuse"},
		"a master of 34fa308": {
			Config{Master: true}, func(s *State) { s.Term, s.Led = Term{}, Term{} }, "save, save, require, serve, open",
		},
		"… with a former one": {Config{Master: true}, func(s *State) { s.Former = "m" }, "save, stand, ask m"},
		"a renamed master": {
			Config{Master: true}, func(s *State) { s.Term.Owner, s.Led.Owner = "x", "x" },
			"save, save, require, serve, open",
		},
		"… that may be a copy": {
			Config{Master: true}, func(s *State) { s.Term.Owner, s.Led.Owner, s.Mount = "x", "x", "" },
			"save, save, save, require, serve, open",
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := masterState()
			row.change(&s)
			r := newRig(t, row.config, s)
			if r.execute(r.Step(r.clock, &r.log)); row.want == "refuse" {
				check(t, "the actions", strings.Join(r.did, ", "), row.want)
				return
			}
			r.step().expect(row.want)
			check(t, "the log is open on the boot", r.disk.Boot, thisMachine.Boot)
		})
	}
}

// An epoch continues only if no node can have other records in it. Slaves of RocketMQ go on only if nothing was lost.
func TestMasterContinuesItsEpoch(t *testing.T) {
	for name, row := range map[string]struct {
		change                 func(c *Config, s *State, log *Observed)
		answers                bool
		continues, lostNothing bool
	}{
		"alone":          {func(*Config, *State, *Observed) {}, false, true, true},
		"killed":         {func(_ *Config, s *State, _ *Observed) { s.Boot = "boot" }, false, true, false},
		"in doubt":       {func(_ *Config, s *State, _ *Observed) { s.Doubt = "some" }, false, false, false},
		"… but compared": {func(_ *Config, s *State, _ *Observed) { s.Doubt = "some" }, true, false, false},
		"compared":       {func(*Config, *State, *Observed) {}, true, true, true},
		"forced":         {func(c *Config, _ *State, _ *Observed) { c.Force = true }, false, false, false},
		"an open batch": {
			func(_ *Config, _ *State, log *Observed) { log.Whole, log.Visible = 150, 150 }, false, false, false,
		},
		"a copied epoch": {func(_ *Config, s *State, _ *Observed) { s.Own = "older" }, false, false, false},
		"another term":   {func(_ *Config, s *State, _ *Observed) { s.Term = term("3b") }, false, false, true},
		"a silent slave": {func(c *Config, _ *State, _ *Observed) { c.Replicas = []string{"b"} }, false, false, true},
		"a log of 34fa308": {
			func(_ *Config, s *State, _ *Observed) { s.Term, s.Led = Term{}, Term{} }, false, true, true,
		},
		"a new log": {func(_ *Config, s *State, _ *Observed) { *s = State{} }, false, false, true},
	} {
		config, s, log := Config{Master: true, Acks: 1}, masterState(), Observed{End: 200, Whole: 200, Visible: 200}
		if row.change(&config, &s, &log); row.answers {
			config.Replicas = []string{"b"}
		}
		r := newRig(t, config, s)
		if r.log = log; row.answers {
			r.answer(reportOf("b", Follower, "2a")).step(Copied{Address: "b"})
		} else {
			r.miss("b")
		}
		last := r.disk.Epochs.Last()
		check(t, name+": continues", last.ID == "2a", row.continues)
		check(t, name+": serve", r.last["serve"], Action(Serve{Continues: row.lostNothing}))
		check(t, name+": the end", r.log.End, log.Whole)
		check(t, name+": the evidence", r.evidence, Current)
		check(t, name+": it owns the epoch and the term", r.disk.Own == last.ID && r.disk.holdsTerm(), true)
		check(t, name+": the confirmed end", r.disk.Confirmed, min(log.Whole, int64(len(s.Epochs))*100))
	}
}

func TestMasterAdmitsSlave(t *testing.T) {
	const retakes, renumbers = "stand, refuse, ask b", "stand, refuse, save, require, serve, open"
	doubt := func(r *rig) { r.lead.evidence = Doubtful }
	for name, row := range map[string]struct {
		change   func(r *rig, b *Report)
		want     string
		conflict bool
	}{
		"a part of the log":   {func(r *rig, b *Report) { doubt(r); b.Log.End = 200 }, "", false},
		"unconfirmed records": {func(*rig, *Report) {}, "", false},
		"… after a kill":      {func(r *rig, _ *Report) { r.lead.evidence = Likely }, retakes, false},
		"… and force":         {func(r *rig, b *Report) { doubt(r); r.state.Epochs[2].Forced = true }, "", false},
		"… and appends":       {func(r *rig, _ *Report) { doubt(r); r.grow(250) }, "", false},
		"… and one attempt":   {func(r *rig, _ *Report) { doubt(r); r.yielded = map[string]Time{"b": 1} }, "", false},
		"… and no address":    {func(r *rig, b *Report) { doubt(r); b.Member.Address = "" }, "refuse", true},
		"… of a killed master": {
			func(r *rig, b *Report) { r.lead.evidence, b.Member.Address = Likely, "" }, "", false,
		},
		"… and appends, no address": {
			func(r *rig, b *Report) { doubt(r); r.grow(250); b.Member.Address = "" }, "", false,
		},
		"more of the same epoch": {func(r *rig, b *Report) { b.Log.Epochs = r.state.Epochs }, retakes, false},
		"confirmed records":      {func(_ *rig, b *Report) { b.Log.Confirmed = 201 }, retakes, false},
		"… that have expired": {
			func(r *rig, b *Report) { doubt(r); b.Log.Confirmed, b.Log.Min = 300, 300 }, "", false,
		},
		"… after appends": {func(r *rig, b *Report) { b.Log.Confirmed = 201; r.grow(250) }, "refuse", true},
		"… after an attempt": {
			func(r *rig, b *Report) { b.Log.Confirmed, r.yielded = 201, map[string]Time{"b": r.clock} }, "refuse", true,
		},
		"… long ago": {
			func(r *rig, b *Report) { b.Log.Confirmed, r.yielded = 201, map[string]Time{"b": r.clock - r.grace()} },
			retakes, false,
		},
		"another log": {func(_ *rig, b *Report) { b.Log = span("1x@0", 0, 300, 300) }, "", false},
		"a higher number": {
			func(_ *rig, b *Report) { b.Log.Epochs = append(b.Log.Epochs, Epoch{Number: 9, Start: 200, Term: 2}) },
			renumbers, false,
		},
		"… without a term": {
			func(_ *rig, b *Report) { b.Log.Epochs = append(b.Log.Epochs, Epoch{Number: 9, Start: 200}) }, "", false,
		},
		"… in a later term": {
			func(_ *rig, b *Report) { b.Log.Epochs = append(b.Log.Epochs, Epoch{Number: 9, Start: 200, Term: 9}) }, "",
			false,
		},
		"the same number": {
			func(_ *rig, b *Report) { b.Log.Epochs = append(b.Log.Epochs, Epoch{Number: 3, Start: 200, Term: 2}) }, "",
			false,
		},
		"a later term": {func(_ *rig, b *Report) { b.Term = term("3b") }, "follow b, save, refuse", false},
	} {
		t.Run(name, func(t *testing.T) {
			r, b := newMaster(t), reportOf("b", Follower, "2a")
			b.Log = logOf("1m@0 2a@100", 300)
			row.change(r, &b)
			r.disk = r.state
			r.step(Joining{b})
			r.did = slices.DeleteFunc(r.did, func(a string) bool { return a == "ask b" && row.want != retakes })
			r.expect(row.want)
			switch row.want {
			case renumbers:
				check(t, "the number", r.disk.Epochs.Last().Number, 10)
			case retakes:
				check(t, "the attempt is recorded", r.yielded["b"], r.clock)
				r.miss("b")
				check(t, "the term", r.disk.Led, term("2a"))
			default:
				last := r.disk.Own
				r.step(Promote{})
				check(t, "an epoch begins without force", r.disk.Own != last, false)
				if r.lead != nil {
					r.step(Promote{Force: true})
					check(t, "force begins an epoch", r.disk.Own != last && r.disk.Epochs.Last().Forced, row.conflict)
					check(t, "a loss is reported", r.Status().Loss != "", row.conflict)
				}
			}
		})
	}
}

func TestLeaderAdmitsNoSlaveBetweenTwoEpochs(t *testing.T) {
	r := newMaster(t)
	r.renumber(false)
	actions := r.Step(r.clock, Joining{reportOf("b", Follower, "2a")})
	check(t, "refusals", len(actions), 1)
}

func TestFailedChangeEndsEachRole(t *testing.T) {
	r := newMaster(t)
	saved := r.disk
	r.state.Term, r.state.Doubt = term("3b"), "some"
	r.step(Failed{State: saved, Err: errTest})
	report := r.Report()
	check(t, "the report", report.Role == Follower && report.Stuck && report.Evidence == Doubtful, true)
	check(t, "the terms", [2]Term{report.Prior, report.Term}, [2]Term{saved.Term, saved.Term})
	check(t, "it leads", r.lead != nil, false)
	r.disk = r.state
	r.expect("stand").step(Heard{reportOf("b", Leader, "3b")}, Promote{}).expect("fail")
	r.step(Failed{State: saved, Err: errTest}).wait(idleInterval - 1).expect("")
	r.wait(1).expect("stand, ask b")
	r.step(Closed{}).expect("")
	check(t, "a log in doubt is closed", r.disk.Boot == "", false)
	check(t, "a whole one is", newMaster(t).step(Closed{}).expect("save").disk.Boot, "")
}

// A take-over counts each known slave as one that may have confirmed records.
func TestMasterRemembersItsSlaves(t *testing.T) {
	r := newMaster(t)
	known := func(what, want string) {
		t.Helper()
		check(t, what, strings.Join(slices.Sorted(maps.Keys(r.disk.Slaves)), ""), want)
		check(t, what+", shared", maps.Equal(r.last["share"].(Share).Slaves, r.disk.Slaves), true)
	}
	r.connect("b c d", 0, 200, -1)
	known("those that acknowledge", "bc")
	r.wait(ForgetAfter).connect("b", 200).wait(ForgetAfter - 1)
	known("within an hour", "bc")
	r.connect("b", 199).wait(1)
	known("while it may be the only other holder", "bc")
	r.connect("b", 200)
	known("after an hour", "b")
	r.connect("").wait(time.Second).connect("c d e", 0, 0, 0)
	known("up to the limit", "bcde")
	r.connect("").wait(time.Second).connect("b d e f", 0, 0, 0, 0)
	known("beyond it", "bdef")
	r.step(Listed{Slaves: map[string]string{"a": "a", "c": "c"}}).connect("b", 0)
	check(t, "a list does not replace what the leader knows", r.disk.Slaves["b"], "b")

	r = newSlave(t, Config{}).step(Listed{Slaves: map[string]string{"a": "a", "b": "b"}}).expect("save")
	r.step(Listed{Slaves: map[string]string{"c": "c"}}).expect("save")
	r.step(Promote{}, Listed{Slaves: map[string]string{"c": "c", "d": "d"}}).expect("ask m, ask c, save, ask d")
	r.step(Heard{reportOf("e", Follower, "1m")}, Heard{reportOf("e", Follower, "1m")}).expect("ask e")
	r.miss("m c d e")
	check(t, "the promotion is refused", errors.Is(r.done, ErrIncomplete), true)
}
