package sim

import (
	"time"

	"github.com/warmlog/warmlog/replication/internal/core"
)

// transition is a kind of change of a node. Faults that strike right after one meet the states that last a moment.
type transition uint8

const (
	noTransition transition = iota
	follows
	stands
	copies
	truncates
	startsOver
	serves
	opens
	pauses
	acquires
	stores
	transitions // their number
)

func transitionOf(a core.Action) transition {
	switch a.(type) {
	case core.Follow:
		return follows
	case core.Stand:
		return stands
	case core.Copy:
		return copies
	case core.Truncate:
		return truncates
	case core.Clear:
		return startsOver
	case core.Serve:
		return serves
	case core.Open:
		return opens
	case core.Pause:
		return pauses
	case core.Acquire:
		return acquires
	case core.Store:
		return stores
	}
	return noTransition
}

// ambush waits for some kinds of transitions.
type ambush struct {
	awaited uint32 // a bit for each kind
	caught  *node
}

func (w *world) noteTransition(n *node, t transition) {
	if w.ambush.awaited&(1<<t) != 0 {
		w.ambush = ambush{caught: n}
	}
}

// awaitTransition runs the world until a node makes a transition of some random kinds, for a time at most. It returns
// that node, or nil.
func (w *world) awaitTransition(limit time.Duration) *node {
	w.ambush.awaited = w.rand.Uint32N(1<<transitions) & w.rand.Uint32N(1<<transitions) &^ (1 << noTransition)
	w.runFor(limit)
	n := w.ambush.caught
	w.ambush = ambush{}
	return n
}
