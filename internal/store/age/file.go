package age

import (
	"errors"
	"io/fs"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/files/kinds"
	"github.com/warmlog/warmlog/internal/files/layout"
)

// trialUnit is the precision with which a trial is saved. It limits the writes of the file.
const trialUnit = 10 * time.Second

var errClockFile = kinds.New("bad-clock-file", "the state of the clock cannot be read")

// savedClock is the content of warmlog/clock. Without the file, a restart would end the trial after a step of the
// clock, and regular restarts would keep old segments for ever: each would begin the other waits again.
// Times are in ms since 1970.
type savedClock struct {
	// TrialLeft is the rest of a trial in ms, as of the time TrialAt.
	TrialLeft int64 `json:"trialLeft,omitempty"`
	TrialAt   int64 `json:"trialAt,omitempty"`
	// Confirmed is clockWatch.confirmed.
	Confirmed int64       `json:"confirmed,omitempty"`
	Sightings sightings   `json:"sightings,omitempty"`
	Keys      keyTerms    `json:"keys,omitzero"`
	Copies    savedCopies `json:"copies,omitzero"`
}

// equals ignores TrialAt, which changes with each run.
func (c savedClock) equals(other savedClock) bool {
	return c.TrialLeft == other.TrialLeft && c.Confirmed == other.Confirmed && c.Keys == other.Keys &&
		slices.Equal(c.Sightings, other.Sightings) &&
		c.Copies.IsOpen == other.Copies.IsOpen && slices.Equal(c.Copies.Lags, other.Copies.Lags)
}

func (t *Timeline) clockFile() layout.Sealed {
	return layout.Sealed{Path: t.options.Paths.Clock(), Name: "clock", Kind: errClockFile}
}

// load continues with the state of the last process. If that is unreadable, a trial begins.
func (t *Timeline) load() {
	o := &t.options
	err := t.clockFile().Read(&t.saved)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	now := o.Clock().Round(0)
	saved := t.saved
	if err != nil {
		o.Logger.Warn("cannot read the state of the clock; it is replaced", "error", err)
		saved = savedClock{TrialLeft: clockTrial.Milliseconds(), TrialAt: now.UnixMilli()}
		t.saved = savedClock{TrialLeft: -1} // differs from any state
	}
	t.sightings.Store(&saved.Sightings)
	t.keys = saved.Keys
	t.resumeCopies(saved.Copies)
	t.clock.confirmed = saved.Confirmed
	if o.Elapsed != nil && saved.TrialLeft > 0 {
		left := time.Duration(min(saved.TrialLeft, clockTrial.Milliseconds())) * time.Millisecond
		t.clock.resumeTrial(left, now.Sub(time.UnixMilli(saved.TrialAt)), o.Elapsed())
	}
}

// Save writes the state if it has changed. After a failure the state still applies in this process, and the next
// call tries again. The store must not be closed during the call.
func (t *Timeline) Save() {
	next := savedClock{Confirmed: t.clock.confirmed, Sightings: *t.sightings.Load(), Keys: t.keys}
	if left := t.clock.trialLeft(); left > 0 {
		next.TrialLeft = (left + trialUnit - 1).Truncate(trialUnit).Milliseconds()
		next.TrialAt = t.clock.wall.UnixMilli()
	}
	t.saveMu.Lock()
	defer t.saveMu.Unlock()
	t.writeLocked(next)
}

// SaveCopies is Save for the lags of copies only.
func (t *Timeline) SaveCopies() {
	t.saveMu.Lock()
	defer t.saveMu.Unlock()
	t.writeLocked(t.saved)
}

// writeLocked writes a state with the present lags, unless the file has it.
func (t *Timeline) writeLocked(next savedClock) {
	if next.Copies = t.copies.take(); next.equals(t.saved) {
		return
	}
	var err error
	if next.equals(savedClock{}) {
		err = layout.Remove(t.options.Paths.Clock())
	} else {
		err = t.clockFile().Write(next)
	}
	if err != nil {
		t.options.Logger.Warn("cannot save the state of the clock", "error", err)
		return
	}
	t.saved = next
}
