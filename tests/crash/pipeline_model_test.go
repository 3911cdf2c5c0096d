package crash_test

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/anishathalye/porcupine"

	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// A pipeline reads the queues of one topic, and appends results to the same queues of another one. A fault can take
// back the end of the log, with inputs, results and commits. So its history consists of terms, as in package oncetest:
//
//   - Within a term, the commits and pulls of a queue are linearizable, from the state that the term has found.
//   - Each log has one result for each input below the group's offset that needs one, in order, and no other results.
//   - Each later log has the commits that were acknowledged, unless the options allow their loss.

// inputsPerBlock is the largest number of inputs in one append. Their IDs are consecutive.
const inputsPerBlock = 4

// idOf returns the ID of an input, with which the bodies of that input and of its result begin.
func idOf(body string) int {
	text, _, _ := strings.Cut(body, " ")
	id, err := strconv.Atoi(text)
	if err != nil {
		return -1 // no input has it
	}
	return id
}

// needsResult is false for whole blocks of inputs, so that some batches have no results.
func needsResult(input string) bool { return idOf(input)/inputsPerBlock%3 != 0 }

// resultsOf returns the results that an author makes of inputs.
func resultsOf(inputs []string, author string) (results []string) {
	for _, input := range inputs {
		if needsResult(input) {
			results = append(results, fmt.Sprint(idOf(input), " by ", author))
		}
	}
	return results
}

// lane is one queue of the input with its queue of the output, both from their first message on.
type lane struct {
	inputs, results []string
	offset          int64 // of the group
}

func (l lane) String() string {
	return fmt.Sprintf("%d inputs, %d results, the offset %d", len(l.inputs), len(l.results), l.offset)
}

// check checks the results. While a consumer runs, the parts of a lane are of different moments. Then the results only
// have to be the first ones of its inputs.
func (l lane) check(isRunning bool) error {
	inputs := l.inputs
	if !isRunning {
		if l.offset > int64(len(inputs)) {
			return fmt.Errorf("the offset %d is beyond the %d inputs", l.offset, len(inputs))
		}
		inputs = inputs[:l.offset]
	}
	want := resultsOf(inputs, "")
	for i, got := range l.results {
		if i == len(want) {
			return fmt.Errorf("result %d is %q, but no further input is below the offset %d", i, got, l.offset)
		}
		if idOf(got) != idOf(want[i]) {
			return fmt.Errorf("result %d is %q, want that of input %d; the results near it are %q",
				i, got, idOf(want[i]), l.results[max(0, i-4):min(i+4, len(l.results))])
		}
	}
	if n := len(l.results); n < len(want) && !isRunning {
		return fmt.Errorf("input %d is below the offset %d, and has no result", idOf(want[n]), l.offset)
	}
	return nil
}

// has reports whether a lane has the effect of an acknowledged commit.
func (l lane) has(c laneCall) bool {
	end := c.at + int64(len(c.results))
	return l.offset >= c.to && end <= int64(len(l.results)) && slices.Equal(l.results[c.at:end], c.results)
}

// laneOutcome is the kind of a call with its answer.
type laneOutcome string

const (
	lanePulled       laneOutcome = "pulled"
	laneAcknowledged laneOutcome = "acknowledged"
	laneUnconfirmed  laneOutcome = "unconfirmed" // the results have places, but the wait has failed
	laneMoved        laneOutcome = "moved"
	laneUnknown      laneOutcome = "unknown" // another error, or no answer
)

// laneKey names a lane in a term.
type laneKey struct {
	term  int
	queue int32
}

// laneCall is a pull from an offset, or a commit with its results.
type laneCall struct {
	laneKey
	from, to int64
	results  []string
	isStale  bool // its inputs were read in an earlier term
	mustLast bool // no fault of the test may take it back once it is acknowledged

	outcome laneOutcome
	// at is the offset of the first result, or the offset of the group that a refusal has reported.
	at int64
}

// laneState is the state of the model.
type laneState struct{ offset, results int64 }

// step returns the states that can follow a call, and none if its answer is impossible.
func (s laneState) step(c laneCall) (next []laneState) {
	isThere := c.from == s.offset
	committed := laneState{c.to, s.results + int64(len(c.results))}
	var mayStay, mayCommit bool
	switch c.outcome {
	case lanePulled:
		mayStay = isThere
	case laneMoved: // the log may have other inputs than a stale consumer
		mayStay = c.at == s.offset && (!isThere || c.isStale)
	case laneAcknowledged, laneUnconfirmed:
		mayCommit = isThere && (len(c.results) == 0 || c.at == s.results)
	case laneUnknown:
		mayStay, mayCommit = true, isThere
	}
	if mayStay {
		next = append(next, s)
	}
	if mayCommit {
		next = append(next, committed)
	}
	return next
}

func laneModel(first laneState) porcupine.Model {
	model := porcupine.NondeterministicModel{
		Init: func() []any { return []any{first} },
		Step: func(state, call, _ any) (next []any) {
			for _, s := range state.(laneState).step(call.(laneCall)) {
				next = append(next, s)
			}
			return next
		},
		Equal: func(a, b any) bool { return a == b },
	}
	return model.ToModel()
}

// laneHistory collects calls. The zero value is empty. Its methods may be called concurrently.
type laneHistory struct {
	mu    sync.Mutex
	time  int64
	first map[laneKey]laneState
	calls map[laneKey][]porcupine.Operation
}

// begin notes the state in which a term has found a lane.
func (h *laneHistory) begin(k laneKey, l lane) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.first == nil {
		h.first, h.calls = map[laneKey]laneState{}, map[laneKey][]porcupine.Operation{}
	}
	h.first[k] = laneState{l.offset, int64(len(l.results))}
}

// now returns a time that is later than all others.
func (h *laneHistory) now() int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.time++
	return h.time
}

// add adds a call that has just returned.
func (h *laneHistory) add(called int64, c laneCall) {
	returned := h.now()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.calls[c.laneKey] = append(h.calls[c.laneKey], porcupine.Operation{Input: c, Call: called, Return: returned})
}

// all returns the calls so far.
func (h *laneHistory) all() (all []laneCall) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for operations := range maps.Values(h.calls) {
		for _, o := range operations {
			all = append(all, o.Input.(laneCall))
		}
	}
	return all
}

// checkLasting checks that the lanes of a new term have the commits that must last.
func (h *laneHistory) checkLasting(lanes []lane) error {
	for _, c := range h.all() {
		if c.mustLast && c.outcome == laneAcknowledged && !lanes[c.queue].has(c) {
			return fmt.Errorf("an acknowledged commit is lost, and the offset is %d: %+v", lanes[c.queue].offset, c)
		}
	}
	return nil
}

// linearize checks a history whose calls have all returned.
func (h *laneHistory) linearize() error {
	for k, calls := range h.calls {
		result, info := porcupine.CheckOperationsVerbose(laneModel(h.first[k]), calls, waitfor.Limit)
		if result == porcupine.Ok {
			continue
		}
		ordered := 0
		for _, order := range info.PartialLinearizations()[0] {
			ordered = max(ordered, len(order))
		}
		var near strings.Builder
		for _, o := range calls[max(0, ordered-8):min(len(calls), ordered+8)] {
			fmt.Fprintf(&near, "\ntime %d to %d: %+v", o.Call, o.Return, o.Input)
		}
		return fmt.Errorf("%+v, which begins at %+v, is not linearizable (%s) near%s", k, h.first[k], result, &near)
	}
	return nil
}

func TestPipelineModelRefusesImpossibleAnswers(t *testing.T) {
	t.Parallel()
	won := laneCall{from: 0, to: 2, results: []string{"4", "5"}, outcome: laneAcknowledged}
	lost := laneCall{from: 0, to: 2, results: won.results, outcome: laneUnknown}
	type row struct {
		first, second laneCall
		isPossible    bool
	}
	for name, r := range map[string]row{
		"the twin is refused":         {won, laneCall{to: 2, outcome: laneMoved, at: 2}, true},
		"an error with an effect":     {lost, laneCall{from: 2, outcome: lanePulled}, true},
		"an error without an effect":  {lost, won, true},
		"a stale batch is refused":    {won, laneCall{from: 2, to: 3, isStale: true, outcome: laneMoved, at: 2}, true},
		"a fresh batch is refused":    {won, laneCall{from: 2, to: 3, outcome: laneMoved, at: 2}, false},
		"the twin wins, too":          {won, laneCall{to: 2, outcome: laneAcknowledged}, false},
		"the refusal has a bad place": {won, laneCall{to: 2, outcome: laneMoved, at: 1}, false},
		"the offset stays":            {won, laneCall{outcome: lanePulled}, false},
		"a commit without its results": {
			lost, laneCall{from: 2, to: 3, results: []string{"6"}, outcome: laneAcknowledged}, false},
		"results without their commit": {
			lost, laneCall{to: 2, results: won.results, outcome: laneAcknowledged, at: 2}, false},
	} {
		var h laneHistory
		h.begin(laneKey{}, lane{})
		h.add(h.now(), r.first)
		h.add(h.now(), r.second)
		if err := h.linearize(); (err == nil) != r.isPossible {
			t.Errorf("%s: %v", name, err)
		}
	}
}
