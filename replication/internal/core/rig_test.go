package core

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"
)

const deadAfter = 2 * time.Second

var (
	thisMachine = Machine{Boot: "boot", Mount: "mount", Files: "files"}
	errTest     = errors.New("a fault")
)

// term makes a term from its number and its owner, as in "2b". A further "!" stands for a promotion.
func term(text string) Term {
	return Term{Number: int64(text[0] - '0'), Owner: text[1:2], Promoted: strings.HasSuffix(text, "!")}
}

// epochs is line for epochs that each have their own term. A "!" after an ID stands for force.
func epochs(text string) Epochs {
	es := line(text)
	for i := range es {
		es[i].ID, es[i].Forced = strings.CutSuffix(es[i].ID, "!")
		es[i].Term = es[i].Number
	}
	return es
}

func logOf(text string, end int64) History { return History{Epochs: epochs(text), End: end} }

func member(name string) Member { return Member{ID: "id" + name, Name: name, Address: name} }

func members(names string) (all []Member) {
	for _, name := range strings.Fields(names) {
		all = append(all, member(name))
	}
	return all
}

// reportOf returns the report of a current node in a term. Its log has 100 bytes of the epoch 1m.
func reportOf(name string, role Role, t string) Report {
	return Report{Member: member(name), Role: role, Term: term(t), Log: logOf("1m@0", 100), Evidence: Current}
}

// slaveState returns the state of the node a, which was closed as a slave of m.
func slaveState() State {
	return State{
		ID: "ida", Name: "a", Address: "a", Epochs: epochs("1m@0"), Term: term("1m"),
		Leader: Member{Name: "m", Address: "m"},
		Policy: Policy{Acks: 1, Confirms: true}, Files: thisMachine.Files, Mount: thisMachine.Mount,
	}
}

// masterState returns the state of the node a, which was closed as the master after m.
func masterState() State {
	s := slaveState()
	s.Epochs, s.Own, s.Leader = epochs("1m@0 2a@100"), "2a", Member{}
	s.Term, s.Stood, s.Led = term("2a"), term("2a"), term("2a")
	return s
}

// rig drives the core of the node a by a script. Its log has 100 bytes at first.
type rig struct {
	*Core
	t      *testing.T
	clock  Time
	log    Observed
	disk   State
	quorum Quorum
	did    []string // the actions since the last check
	last   map[string]Action
	done   error // of the last Done
}

func newRig(t *testing.T, config Config, state State) *rig {
	config.Name, config.Address, config.Run, config.Machine = "a", "a", "new", thisMachine
	config.DeadAfter, config.MaxSlaves = deadAfter, 4
	r := &rig{Core: New(config, state), t: t, clock: time.Minute, disk: state, last: map[string]Action{}}
	r.grow(100)
	return r
}

// grow sets the end of the log, and shows all of it.
func (r *rig) grow(end int64) { r.log.End, r.log.Whole, r.log.Visible = end, end, end }

// step delivers events as a driver does. Without any, the core only observes the node.
func (r *rig) step(events ...Event) *rig {
	r.settle()
	for _, e := range events {
		r.execute(r.Step(r.clock, e))
		r.settle()
	}
	return r
}

func (r *rig) wait(d Time) *rig {
	r.clock += d
	return r.step()
}

func (r *rig) settle() {
	for range 100 {
		actions := r.Step(r.clock, &r.log)
		if r.execute(actions); len(actions) == 0 {
			return
		}
	}
	r.t.Fatalf("the core does not come to rest: %q", r.did)
}

func (r *rig) execute(actions []Action) {
	for _, a := range actions {
		name := strings.ToLower(reflect.TypeOf(a).Name())
		r.last[name] = a
		switch a := a.(type) {
		case Notice, Share:
			continue
		case Save:
			r.disk = a.State
		case Require:
			r.quorum = a.Quorum
		case Stand:
			r.log.Linked, r.log.Slaves = false, nil
		case Follow:
			r.log.Linked, r.log.Slaves, name = false, nil, strings.TrimSpace("follow "+a.Address)
		case Truncate:
			r.log.End, r.log.Whole, r.log.Visible = a.To, min(r.log.Whole, a.To), min(r.log.Visible, a.To)
			name = fmt.Sprint("truncate ", a.To)
		case Ask:
			name = "ask " + a.Address
		case Copy:
			if name = "copy " + a.Address; !a.Log {
				name = "documents " + a.Address
			}
		case Store:
			name = "store " + namesOf(a.Members)
		case Done:
			if r.done = a.Err; a.Err != nil {
				name = "fail"
			}
		}
		r.did = append(r.did, name)
	}
}

func namesOf(members []Member) (names string) {
	for _, m := range members {
		names += m.Name
	}
	return names
}

// expect checks the actions since the last check, and that the state of the core is saved.
func (r *rig) expect(want string) *rig {
	r.t.Helper()
	if got := strings.Join(r.did, ", "); got != want {
		r.t.Fatalf("the actions are %q, want %q", got, want)
	}
	if !reflect.DeepEqual(r.disk, r.state) {
		r.t.Fatalf("the saved state is %+v, want %+v", r.disk, r.state)
	}
	return r.forget()
}

// forget skips the actions so far.
func (r *rig) forget() *rig {
	r.did = nil
	return r
}

// answer delivers the answers of nodes.
func (r *rig) answer(reports ...Report) *rig {
	for _, one := range reports {
		r.step(Answered{Address: one.Member.Address, Survey: r.survey, Report: one})
	}
	return r
}

// miss delivers the failure of requests to nodes.
func (r *rig) miss(names string) *rig {
	for _, name := range strings.Fields(names) {
		r.step(Answered{Address: name, Survey: r.survey, Err: errTest})
	}
	return r
}

// connect replaces the slaves of a leader. They have just acknowledged the log up to the given physical offsets.
func (r *rig) connect(names string, held ...int64) *rig {
	r.log.Slaves = nil
	for i, m := range members(names) {
		r.log.Slaves = append(r.log.Slaves, Slave{Member: m, Held: held[i], Since: r.clock, Heard: r.clock})
	}
	return r.step()
}

// welcome returns the offer of a leader in a term whose log is equal to that of reportOf.
func welcome(t string) Welcomed {
	name := term(t).Owner
	return Welcomed{
		Name: name, Address: name, Epochs: epochs("1m@0"), Keep: 100, From: 100, End: 100, Term: term(t),
		Policy: Policy{Acks: 1, Confirms: true, Shown: 100},
	}
}

// newSlave returns a current follower of m.
func newSlave(t *testing.T, config Config) *rig {
	r := newRig(t, config, slaveState()).step(welcome("1m"))
	r.log.Linked = true
	return r.step().forget()
}

// newMaster returns a static master in the term 2a, with 200 bytes. It has started while its replica b was silent, so
// its epochs are 1m@0, 2a@100 and one at 200.
func newMaster(t *testing.T) *rig {
	r := newRig(t, Config{Master: true, Replicas: []string{"b"}, Acks: 1}, masterState())
	r.grow(200)
	return r.step().expect("save, stand, ask b").miss("b").expect("save, require, serve, open")
}

func check[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: %+v, want %+v", what, got, want)
	}
}

// needed returns the names of the slaves in all sets of a quorum.
func needed(q Quorum) string {
	var all inSyncSet
	for _, set := range q.Sets {
		all.possible = append(all.possible, set.Slaves)
	}
	return namesOf(all.possibleMembers())
}

// all returns a list with one set that has no spare member.
func all(slaves []Member) []Set { return []Set{{Slaves: slaves}} }
