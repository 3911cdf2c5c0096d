package model_test

import (
	"fmt"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/files/commitlog"
)

// clockState is the part of the model that knows the right time, and what the store's clock has shown.
type clockState struct {
	now        int64 // the right time
	skew       time.Duration
	wasWrong   bool // the clock has had an error in this run
	wentBack   bool // the clock was set back in this run
	isDoubtful bool // the clock is years ahead of all records

	readings []int64 // all that the clock has shown, in order
	falls    []fall  // that the store must know
	// markedFalls of them were there before the last call of Retain, and retention has saved savedFalls.
	markedFalls, savedFalls int
	allFalls                int // of any size, and from any time
}

// fall is a place in the log at which store times step back, from a time that was not ahead of the right one.
type fall struct {
	physical int64 // of the record before it
	from     int64 // its store time
}

// clock returns the time of the store's clock.
func (m *model) clock() int64 { return m.now + m.skew.Milliseconds() }

func (m *model) setClock(now int64, skew time.Duration) {
	if skew != m.skew {
		m.isDoubtful = skew == yearsWrong && !m.wentBack && len(m.log) > 0
	}
	m.wasWrong = m.wasWrong || skew != 0
	m.wentBack = m.wentBack || skew < m.skew
	m.now, m.skew = now, skew
	m.readings = append(m.readings, m.clock())
}

// date returns the index of the reading at which the next record of the log was stored, or of an earlier one.
func (m *model) date(storeTime int64) (reading int) {
	if storeTime > m.now+year.Milliseconds() { // records confirm a clock from Options.Clock
		w := &m.window
		m.isDoubtful, w.clocks, w.doubted = false, append(w.clocks, w.doubted...), nil
	}
	if len(m.log) == 0 {
		return 0
	}
	last := m.log[len(m.log)-1]
	if storeTime < last.Time {
		m.allFalls++
	}
	if isFuture(last.Time, storeTime) && !isFuture(last.Time, m.now) {
		m.falls = append(m.falls, fall{physical: last.Physical, from: last.Time})
	}
	fits := func(clock int64) bool { return clock <= storeTime && !isFuture(storeTime, clock) }
	return last.reading + max(slices.IndexFunc(m.readings[last.reading:], fits), 0)
}

// isFuture reports whether a time is further ahead of a clock than its store times can be.
func isFuture(t, clock int64) bool { return t > clock+commitlog.MaxTimeLead }

// forgetFalls is called after an Open. That finds a single fall in the log, and else needs those that were saved.
func (m *model) forgetFalls() {
	if m.allFalls > 1 {
		m.falls, m.markedFalls = m.falls[:m.savedFalls], m.savedFalls
	}
}

// highestAge returns the highest age that the store may give a record at a reading of its clock.
//
//   - A store time that the clock has reached counts. So at a right reading, a message of a right clock has its true
//     age, whatever the clock has shown in between.
//   - The age of a record from the future may count from the lowest reading since it was stored. The store cannot tell
//     a step forward from time that has passed.
//   - A record after a fall is not older than the record before that fall, while the log has that one.
func (m *model) highestAge(r logged, clock int64) time.Duration {
	since := r.Time
	if isFuture(r.Time, clock) {
		since = slices.Min(m.readings[r.reading:])
	}
	for _, f := range m.falls {
		if m.announced <= f.physical && f.physical < r.Physical && !isFuture(f.from, clock) {
			since = max(since, f.from)
		}
	}
	return time.Duration(clock-since) * time.Millisecond
}

// checkAge returns an error unless a check of retention may have found that a record has an age. 0 is no limit.
func (m *model) checkAge(r logged, limit time.Duration) error {
	var highest time.Duration
	for _, clock := range m.window.clocks {
		highest = max(highest, m.highestAge(r, clock))
	}
	if limit == 0 || highest < limit {
		return fmt.Errorf("the record %+v has an age of at most %v, and its limit is %v", *r.record, highest, limit)
	}
	return nil
}

// No wrong store time keeps a record young for ever. If the clock is right, and retention checks twice within an age,
// each record exceeds that age within boundInAges times the age. The count begins again whenever the clock reaches a
// store time from the future, which then counts as the time of its record.
const boundInAges = 3

// deadline returns the time at which the records below a physical offset must have exceeded an age, as far as the clock
// has reached their store times. The checks by a right clock have begun at a time.
func (m *model) deadline(end, began int64, age time.Duration) int64 {
	for _, r := range m.log {
		if r.Physical < end && !isFuture(r.Time, m.now) {
			began = max(began, r.Time)
		}
	}
	return began + boundInAges*age.Milliseconds()
}

// isLogYearsBehind reports whether the newest record makes the store doubt a right clock until the next append.
func (m *model) isLogYearsBehind() bool {
	return len(m.log) > 0 && m.log[len(m.log)-1].Time < m.now-year.Milliseconds()
}

// outlive checks that the messages below a physical offset are gone, if their topic has at most an age.
func (m *model) outlive(end int64, age time.Duration) error {
	if m.config.Deduplication.Window <= age {
		m.freeBelow = end
	}
	for name, q := range m.queues {
		limit, first := m.applied.ageOf(name.Topic), m.firstKept(q)
		if limit > 0 && limit <= age && first < q.firstAt(end) {
			const format = "the record %+v has not expired at %d, although its limit is %v"
			return fmt.Errorf(format, *q.entries[first].record, m.now, limit)
		}
	}
	return nil
}
