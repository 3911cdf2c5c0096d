package journal

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/store/work"
)

// A timer or lease that was given at a time after the present one shows that the clock was set back, or that the clock
// of a new master is behind. All such rows move earlier by the same amount, so that the newest of them was given just
// now. They keep their order, and none waits longer than its duration from here.
//
// Leases are written again. Timers keep their times in the log, and a row of the table steps moves them. That can be
// undone: if the clock was wrong after the step and not before, its correction must not deliver them early.

// steps has a row for each step back of the clock that has moved timers: see step.
var steps = Key{Kind: clockSteps}

// clock has the figures that decide when due times are corrected. Times are in ms since 1970.
type clock struct {
	reading time.Time // at the last use of the state
	written int64     // store time of the record that is being applied
	// The due times are right while isFollowed is set, and the clock is between newest and nextEnd.
	isFollowed bool
	newest     int64 // time at which the newest timer or lease was given
	nextEnd    int64 // the earliest end of a step that the clock has not reached
}

// step is a step back of the clock. It concerns the timers below an ID that were accepted after its time.
type step struct {
	id       int64
	at, size int64 // the clock after the step, and the distance to the newest timer, in ms
	isOver   bool  // the clock has reached the end
}

func stepOf(r Row) step { return step{id: r.ID, at: r.Due, size: r.Value, isOver: r.Token != 0} }

func (p step) change() Change {
	r := Row{ID: p.id, Due: p.at, Value: p.size}
	if p.isOver {
		r.Token = 1
	}
	return Change{Key: steps, Row: r}
}

func (p step) remove() Change { return Change{Op: Delete, Key: steps, Row: Row{ID: p.id}} }

func (p step) end() int64 { return p.at + p.size }

// moves reports whether the step moves a timer. A timer that is left at the end of the step, although it was due long
// before, shows that the clock was set forward again. It returns to its original time.
func (p step) moves(r Row) bool {
	isUndone := p.isOver && r.Due-p.size < p.end()-commitlog.MaxTimeLead
	return r.ID < p.id && r.given > p.at && !isUndone
}

// moved returns a timer that is earlier by a number of ms.
func (r Row) moved(by int64) Row {
	r.Due -= by
	r.given -= by
	r.early += by
	return r
}

// date notes when a row was given. A timer keeps that time when it is copied.
func (c *clock) date(k Key, r *Row) {
	if k.Kind == Leases || k == timers && r.given == 0 && r.early == 0 {
		r.given = c.written
	}
	c.newest = max(c.newest, r.given)
}

// followClock corrects the due times after a step of the clock.
func (s *State) followClock(ctx context.Context, reading time.Time) error {
	c, now := &s.clock, reading.UnixMilli()
	forward := stepBetween(c.reading, reading)
	c.reading, c.written = reading, now
	if s.Table(steps) != nil && (s.tables[timers] == nil || forward > commitlog.MaxTimeLead) {
		c.isFollowed = false
	}
	if c.isFollowed && c.newest <= now+commitlog.MaxTimeLead && now < c.nextEnd {
		return nil
	}
	c.isFollowed = false
	class := work.Class{Origin: work.Repeatable, ReplicasOptional: true}
	if err := s.Write(ctx, class, nil, s.planSteps(now, forward)...); err != nil {
		return err
	}
	if err := s.correctTimers(ctx, class, now); err != nil {
		return err
	}
	if err := s.Write(ctx, class, nil, s.planLeases(now)...); err != nil {
		return err
	}
	c.isFollowed, c.nextEnd = true, math.MaxInt64
	c.newest = min(c.newest, now+commitlog.MaxTimeLead)
	for _, p := range s.listSteps() {
		if !p.isOver {
			c.nextEnd = min(c.nextEnd, p.end())
		}
	}
	return nil
}

// stepBetween returns by how many ms the clock was set forward between two readings. It is 0 unless both have a
// monotonic time.
func stepBetween(from, to time.Time) int64 {
	return (to.Round(0).Sub(from.Round(0)) - to.Sub(from)).Milliseconds()
}

// listSteps returns the steps, the oldest first.
func (s *State) listSteps() []step {
	var all []step
	for r := range s.tables[steps].All() {
		all = append(all, stepOf(r))
	}
	slices.SortFunc(all, func(a, b step) int { return cmp.Compare(a.id, b.id) })
	return all
}

// planSteps returns the changes for the steps that a step forward reduces, or whose end the clock has reached.
func (s *State) planSteps(now, forward int64) (changes []Change) {
	for _, p := range slices.Backward(s.listSteps()) {
		switch {
		case p.isOver:
		case forward >= p.size:
			changes = append(changes, p.remove())
			forward -= p.size
		case forward > commitlog.MaxTimeLead:
			p.at += forward
			p.size -= forward
			changes = append(changes, p.change())
			forward = 0
		case now >= p.end():
			p.isOver = true
			changes = append(changes, p.change())
		}
	}
	return changes
}

// correctTimers adds a step if timers were accepted in the future, and removes the steps that move none.
func (s *State) correctTimers(ctx context.Context, class work.Class, now int64) error {
	newest, changes := s.moveTimers()
	s.clock.newest = max(s.clock.newest, newest) // a timer has its original time again if its step was undone
	isSetBack := newest > now+commitlog.MaxTimeLead
	if isSetBack {
		s.j.logger.Warn("the clock is behind the newest waiting message; the remaining delays count from now",
			"behind", time.UnixMilli(newest).Sub(time.UnixMilli(now)))
		changes = append(changes, step{id: s.Token(), at: now, size: newest - now}.change())
	}
	if err := s.Write(ctx, class, nil, changes...); err != nil {
		return err
	}
	if isSetBack {
		s.moveTimers()
	}
	return nil
}

// moveTimers applies the steps to the original times of the timers. It returns when the newest timer was given, and the
// removals of the steps that move none.
func (s *State) moveTimers() (newest int64, removals []Change) {
	all := s.listSteps()
	isUsed := make([]bool, len(all))
	s.tables[timers].update(func(r Row) Row {
		r = r.moved(-r.early)
		for i, p := range all {
			if p.moves(r) {
				r = r.moved(p.size)
				isUsed[i] = true
			}
		}
		newest = max(newest, r.given)
		return r
	})
	for i, p := range all {
		if !isUsed[i] {
			removals = append(removals, p.remove())
		}
	}
	return newest, removals
}

// planLeases returns the changes for the leases that were given in the future.
func (s *State) planLeases(now int64) (changes []Change) {
	newest := now
	for k, t := range s.tables {
		if k.Kind != Leases {
			continue
		}
		for r := range t.All() {
			if r.given > now && r.Due > now {
				changes = append(changes, Change{Key: k, Row: r})
				newest = max(newest, r.given)
			}
		}
	}
	if newest <= now+commitlog.MaxTimeLead {
		return nil
	}
	for i := range changes {
		changes[i].Row.Due -= newest - now
	}
	return changes
}

// In the log, the token of a timer has the time of its acceptance above tokenBits. That time can be missing.
const (
	tokenBits = 20
	tokenMask = 1<<tokenBits - 1
	maxGiven  = 1<<(64-tokenBits) - 1
)

// storedTimer returns a timer as the log has it.
func storedTimer(r Row) Row {
	r = r.moved(-r.early)
	r.Token &= tokenMask
	r.Token |= min(max(r.given, 0), maxGiven) << tokenBits
	return r
}

// loadedTimer undoes storedTimer. Without a time of acceptance, that of the record applies.
func loadedTimer(r Row) Row {
	r.given = int64(uint64(r.Token) >> tokenBits)
	r.Token &= tokenMask
	return r
}
