//go:build linux

package sim_test

import (
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/files/commitlog"
)

// A wrong clock excuses only what it can have measured wrongly: a duration that began on one setting and ended on
// another one. These functions return the possible error of such a duration.

// clockSetting is a period in which the clock of a machine was off by the same time.
type clockSetting struct {
	period
	skew time.Duration
}

// noteSkew sets the clock of the machine.
func (m *machine) noteSkew(skew time.Duration) {
	m.settings[len(m.settings)-1].to = time.Now()
	m.settings = append(m.settings, clockSetting{period{from: time.Now()}, skew})
	m.skew, m.formerSkew = skew, m.skew
}

// hasWrongClocks reports whether a clock has ever been set. It is too wide for a rule.
func (r *run) hasWrongClocks() bool {
	return slices.ContainsFunc(r.machines, func(m *machine) bool { return len(m.settings) > 1 })
}

// clockSpread returns the largest difference between the settings that the clocks have had since a time.
func (r *run) clockSpread(since time.Time) time.Duration {
	var all []time.Duration
	for _, m := range r.machines {
		for _, s := range m.settings {
			if s.overlaps(period{from: since}) {
				all = append(all, s.skew)
			}
		}
	}
	return slices.Max(all) - slices.Min(all)
}

// masterSteps returns how far the clock of the master has jumped in a period, by a step or by a change of the master.
func (r *run) masterSteps(in period) (forward, back time.Duration) {
	r.observe()
	var earlier []time.Duration
	for _, g := range r.reigns {
		for _, s := range g.machine.settings {
			if g.overlaps(in) && s.overlaps(in) && s.overlaps(g.period) {
				earlier = append(earlier, s.skew)
				forward, back = max(forward, s.skew-slices.Min(earlier)), max(back, slices.Max(earlier)-s.skew)
			}
		}
	}
	return forward, back
}

// maxLead is the longest time for which store times stand still after a step back.
const maxLead = commitlog.MaxTimeLead * time.Millisecond

// mayShorten reports whether the clock of the master may have ended a wait early: by a step forward, or by a large step
// back if the wait began while store times stood still. Package schedule describes both.
func (r *run) mayShorten(wait period) bool {
	forward, back := r.masterSteps(wait)
	_, before := r.masterSteps(period{wait.from.Add(-maxLead), wait.from})
	return forward > 0 || before > 0 && back > maxLead
}

// hasSteadyClock reports whether the clock of the master has made no jump in a period.
func (r *run) hasSteadyClock(in period) bool {
	forward, back := r.masterSteps(in)
	return forward == 0 && back == 0
}

// hasReached returns the warrant for the removal of the message at a place, at a time and by an age.
func (t *topic) hasReached(at place, age time.Duration, until time.Time) warrant {
	id, isKnown := t.safe(at)
	if !isKnown {
		return possible
	}
	born := t.r.born[id]
	return warrantOf(until.Sub(born) >= age, until.Sub(born)+t.r.clockSpread(born) >= age)
}
