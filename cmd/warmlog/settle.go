package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/node/groupstate"
)

// A promotion, or a change of the number of slaves, begins an epoch, and all slaves connect again. In that moment the
// master has too few, and its state advises to lower their number. So a command waits for them before it prints it.
const (
	settleLimit    = 10 * time.Second
	settleInterval = 50 * time.Millisecond
)

// printStateAfter prints the settled state of a target that has carried out a change. before is its state until then.
func (a *app) printStateAfter(c target, before *groupstate.State, change string) error {
	deadline := time.Now().Add(settleLimit)
	for last := (*groupstate.State)(nil); ; {
		s, err := c.state()
		if err != nil {
			return fmt.Errorf("%s, but its state is unknown: %w", change, err)
		}
		awaited := awaitedSlaves(before, s)
		// The broker counts a slave a moment after it lists it, so a refusal has to show twice.
		isSteady := s.Role == groupstate.Slave || s.Accepts || last != nil && last.State == s.State
		if len(awaited) == 0 && isSteady {
			return a.printState(s)
		}
		if time.Now().After(deadline) || !wake.Pause(a.running.Context(), settleInterval) {
			if len(awaited) > 0 {
				a.note(escaped(change + ", and still waits for " + strings.Join(awaited, ", ")))
			}
			return a.printState(s)
		}
		if last = s; len(awaited) > 0 {
			last = nil
		}
	}
}

// awaitedSlaves returns the names of the brokers that should be in sync with a master after a change, and are not.
// Those are the slaves that were in sync with it. After a promotion they are all that it knows, except for a former
// master that was away.
func awaitedSlaves(before, now *groupstate.State) (names []string) {
	if now.Role != groupstate.Master {
		return nil
	}
	if former := before.Master; former != nil {
		for _, p := range now.Slaves {
			if p.Node != former.Node {
				names = append(names, p.Node)
			}
		}
		if former.Connected {
			names = append(names, former.Node)
		}
	}
	for _, p := range before.Slaves {
		if isInSync(p) {
			names = append(names, p.Node)
		}
	}
	return slices.DeleteFunc(names, func(name string) bool {
		isBack := func(p groupstate.Peer) bool { return p.Node == name && isInSync(p) }
		return name == "" || slices.ContainsFunc(now.Slaves, isBack) // a slave of RocketMQ has no name
	})
}

func isInSync(p groupstate.Peer) bool { return p.InSync != nil && *p.InSync }
