package core

import (
	"slices"
	"testing"
	"time"
)

// The source of a copy is restored from an older snapshot after it has answered.
func TestCandidateKeepsItsLogIfTheSourceHasChanged(t *testing.T) {
	term := Term{Number: 2, Owner: "a"}
	state := State{ID: "a", Epochs: line("1a@0 2a@100"), Own: "2a", Term: term, Led: term}
	c := New(Config{Name: "a", Master: true, Replicas: []string{"b"}, DeadAfter: time.Second}, state)
	log := &Observed{End: 200, Whole: 200}
	c.Step(time.Second, log)
	c.Step(time.Second, log)
	longer := Report{Member: Member{Name: "b"}, Term: term, Log: History{Epochs: state.Epochs, End: 300}}
	c.Step(time.Second, Answered{Address: "b", Report: longer})
	if actions := c.Step(time.Second, log); !slices.Contains(actions, Action(Copy{Address: "b", Log: true})) {
		t.Fatalf("no copy from the longer log: %+v", actions)
	}
	shorter := Welcomed{Address: "b", Copy: true, Epochs: line("1a@0"), Keep: 100, From: 100, End: 100}
	actions := c.Step(time.Second, shorter)
	if _, refused := actions[0].(Refuse); !refused || len(actions) > 1 {
		t.Errorf("the offer of a shorter log: %+v", actions)
	}
}
