package age

import (
	"slices"
	"sync"
	"sync/atomic"
)

// The store times of copied records are those of the master's clock. A slave whose clock is ahead would find them old
// on arrival, and would know no unique key after its promotion. It cannot tell that from a copy that is late. So in
// doubt a key is younger: the newest copied record counts from its arrival, and the earlier ones keep their distance to
// it. A record that arrives on time then dates all before it, so a slave that has caught up holds no key for too long.
//
// The ages of retention do not follow this rule, or a late slave would keep a whole further age of messages.

const (
	// lagUnit is the precision of lags in ms. Smaller ones are the usual delay of a copy.
	lagUnit = 1000
	maxLags = 16
	// A lag is saved before the next check of retention if it has grown by this part of the window of deduplication.
	lagsPerWindow = 8
)

// lag is the time by which the records between two offsets may be younger than their store times, in ms.
type lag struct {
	From int64 `json:"from"`
	End  int64 `json:"end"`
	By   int64 `json:"by"`
	Time int64 `json:"time"` // of the arrival of the last record
}

// lags are in the order of the log. Methods that return a list may change their receiver.
type lags []lag

// with adds the lag of the newest records. It lowers those of the copies before them.
func (all lags) with(next lag) lags {
	for len(all) > 0 {
		last := all[len(all)-1]
		if last.End != next.From || next.By >= last.By+lagUnit {
			break
		}
		next.From, next.By = last.From, min(next.By, last.By)
		all = all[:len(all)-1]
	}
	if next.By < lagUnit {
		return all
	}
	if len(all) == maxLags { // the oldest records become younger
		all[1].From, all[1].By = all[0].From, max(all[0].By, all[1].By)
		all = slices.Delete(all, 0, 1)
	}
	return append(all, next)
}

// upTo removes the lags beyond an offset.
func (all lags) upTo(off int64) lags {
	for i := range all {
		all[i].End = min(all[i].End, off)
	}
	return slices.DeleteFunc(all, func(l lag) bool { return l.End <= l.From })
}

// copies has the lags of a log.
type copies struct {
	hasLags atomic.Bool // spares most appends the lock
	isOpen  atomic.Bool // the log ends with the last lag, which a later copy would continue

	mu    sync.Mutex // no other lock is taken with it
	all   lags       // guarded by mu
	saved int64      // By of the last lag at the last attempt to save it while it was open, or 0; guarded by mu
}

func (c *copies) change(f func(lags) lags) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.all = f(c.all)
	c.hasLags.Store(len(c.all) > 0)
}

// savedCopies are the copies in the file of the clock.
type savedCopies struct {
	Lags   lags `json:"lags,omitempty"`
	IsOpen bool `json:"open,omitempty"`
}

// take returns the state that is about to be saved.
func (c *copies) take() savedCopies {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.saved = 0; len(c.all) == 0 {
		return savedCopies{}
	}
	s := savedCopies{Lags: slices.Clone(c.all), IsOpen: c.isOpen.Load()}
	if s.IsOpen {
		c.saved = c.all[len(c.all)-1].By
	}
	return s
}

// NoteCopy records that a slave has copied the log between two offsets. newest is the highest store time in it, or 0
// for a blank.
//
// The next Open assumes the last saved lag for the records after it. So if the lag has grown by much, NoteCopy
// returns true, and the caller calls [Timeline.SaveCopies].
func (t *Timeline) NoteCopy(from, to, newest, now int64) (isSaveDue bool) {
	c, next := &t.copies, lag{From: from, End: to, By: now - newest, Time: now}
	if newest <= 0 {
		t.extendLag(from, to)
		return false
	}
	if next.By < lagUnit && !c.hasLags.Load() {
		return false
	}
	c.change(func(all lags) lags {
		isSaveDue = next.By-c.saved > max(lagUnit, t.options.KeyWindow.Milliseconds()/lagsPerWindow)
		c.isOpen.Store(next.By >= lagUnit)
		return all.with(next)
	})
	return isSaveDue
}

// extendLag makes the last lag include a blank that follows it.
func (t *Timeline) extendLag(from, to int64) {
	t.copies.change(func(all lags) lags {
		if last := len(all) - 1; last >= 0 && all[last].End == from {
			all[last].End = to
		}
		return all
	})
}

// EndCopies records that the store has appended a key of its own, to which no lag applies.
func (t *Timeline) EndCopies() {
	if t.copies.isOpen.Load() {
		t.copies.isOpen.Store(false)
	}
}

// resumeCopies continues with the lags of the last process. After a crash, the log can have further copies.
func (t *Timeline) resumeCopies(saved savedCopies) {
	t.copies.change(func(lags) lags { return slices.Clone(saved.Lags) })
	if !saved.IsOpen || len(saved.Lags) == 0 {
		return
	}
	t.copies.isOpen.Store(true)
	last, end := saved.Lags[len(saved.Lags)-1], t.options.End()
	if end <= last.End {
		return
	}
	r := t.Read()
	next := lag{From: last.End, End: end, By: min(last.By, r.Now-median(lastFew(r.newest))), Time: r.Now}
	t.copies.change(func(all lags) lags { return all.with(next) })
}

// pruneCopies removes the lags whose keys are free, and those of a clock that was set back since.
func (t *Timeline) pruneCopies(now int64) {
	t.copies.change(func(all lags) lags {
		return slices.DeleteFunc(all, func(l lag) bool { return l.Time < now-t.keys.Window || isFuture(l.Time, now) })
	})
}

// CopyTime returns the time from which the key of a copied record counts, if that is later than its store time.
// Otherwise it returns 0. The record lies between two offsets.
func (t *Timeline) CopyTime(from, to, stored, now int64) (time int64) {
	c := &t.copies
	if !c.hasLags.Load() {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range c.all {
		if l.From < to && from < l.End && !isFuture(l.Time, now) {
			time = max(time, min(stored+l.By, l.Time))
		}
	}
	return time
}
