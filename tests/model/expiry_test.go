package model_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/warmlog/warmlog"
)

// logState is the part of the model that judges retention.
type logState struct {
	log       []logged // all records that the log has had
	end       int64    // physical offset after them
	announced int64    // physical offset after the last segment of Events.Expiring
	// positions are those that the journal has.
	positions  map[position]bool
	isAttached bool   // scheduler and groups are open
	applied    limits // in this session
	window     window
}

// logged is a record of the log.
type logged struct {
	*record
	isCopy bool // of a waiting message
}

// position is that of a group in any queue of a topic.
type position struct {
	group int
	topic string
}

// window has what a run of retention may have found. A run in the background can be older than the last steps. It is
// never older than the last call of Retain or Open.
type window struct {
	limits      []limits
	latestClock int64
	wasFreed    bool // files other than segments were removed
	// The following were true all the time.
	positions  map[position]bool
	isAttached bool
}

// applyToWindow is the part of apply that concerns the findings of retention.
func (m *model) applyToWindow(e *event) {
	w := &m.window
	switch e.Kind {
	case opening:
		m.applied, m.isAttached = e.Limits, false
		m.resetWindow()
	case retained:
		m.resetWindow()
	case attached:
		m.isAttached = true
		w.isAttached = m.applied == limits{} // earlier runs delete nothing
	case limited:
		m.applied = e.Limits
		w.limits = append(w.limits, e.Limits)
	case clockSet, stored:
		w.latestClock = max(w.latestClock, m.trustedClock())
	case crowded:
		w.wasFreed = true
	case begun:
		m.positions[position{e.Group, e.Queue.Topic}] = true
	case deleting:
		w.wasFreed = true
		for g := range m.config.Groups {
			delete(m.positions, position{g, e.Queue.Topic})
			delete(w.positions, position{g, e.Queue.Topic})
		}
	}
}

func (m *model) resetWindow() {
	m.window = window{
		limits: []limits{m.applied}, latestClock: m.trustedClock(), wasFreed: m.isCrowded,
		positions: maps.Clone(m.positions), isAttached: m.isAttached,
	}
}

func (m *model) addToLog(r *record, isCopy bool) {
	m.log = append(m.log, logged{r, isCopy})
	m.end = r.Physical + r.Size
	m.isDoubtful = m.isDoubtful && !m.isAhead(r.Time) // records confirm a clock from Options.Clock
}

// logFrom returns the records from a physical offset on.
func (m *model) logFrom(physical int64) []logged {
	i, _ := slices.BinarySearchFunc(m.log, physical, func(r logged, at int64) int { return int(r.Physical - at) })
	return m.log[i:]
}

// expire checks that a limit applies to a segment, and that the groups that lose messages are reported.
func (m *model) expire(e *expiry) error {
	// After a kill within its deletion a segment is back, although groups have skipped it and reported the loss.
	isRepeated := e.From < m.announced
	m.announced = max(m.announced, e.From+e.Bytes)
	unread := m.unreadIn(e)
	var faults []error
	for _, l := range m.window.limits {
		err := m.checkLimit(e, l, unread)
		if err == nil && isRepeated {
			return nil
		}
		if err == nil {
			return m.checkReport(e, unread)
		}
		faults = append(faults, fmt.Errorf("segment %d is deleted (%s) under %+v: %w", e.From, e.Why, l, err))
	}
	return errors.Join(faults...)
}

// unreadIn returns the unacknowledged messages in a segment, for the groups that the store can know.
func (m *model) unreadIn(e *expiry) (all []warmlog.Unread) {
	for g, c := range m.config.Groups {
		for _, name := range m.queuesOf(g) {
			isKnown := m.window.positions[position{g, name.Topic}] || m.window.isAttached
			q := m.queue(name)
			n := count(q.entries[q.firstAt(e.From):q.firstAt(e.From+e.Bytes)], g, open)
			if n > 0 && isKnown && name.Topic != m.deleting {
				all = append(all, warmlog.Unread{Group: c.Name, Topic: name.Topic, QueueID: name.ID, Messages: n})
			}
		}
	}
	return all
}

// checkReport compares Expired.Unread with the model. The report also counts acknowledged messages after the oldest
// unacknowledged one. Without a scheduler, only Batch.Lost reports the loss.
func (m *model) checkReport(e *expiry, unread []warmlog.Unread) error {
	for _, want := range unread {
		covers := func(u warmlog.Unread) bool {
			u.Messages = min(u.Messages, want.Messages)
			return u == want
		}
		if m.window.isAttached && !slices.ContainsFunc(e.Unread, covers) {
			return fmt.Errorf("segment %d has the unread messages %+v, but reports %+v", e.From, want, e.Unread)
		}
	}
	return nil
}

// checkLimit returns an error unless the limit that an expiry names allows the deletion.
func (m *model) checkLimit(e *expiry, l limits, unread []warmlog.Unread) error {
	switch {
	case strings.HasPrefix(e.Why, "older than") && l.MaxAge > 0:
		return m.checkAge(e, l.MaxAge)
	case l.KeepUnread && len(unread) > 0:
		return fmt.Errorf("it has unacknowledged messages: %+v", unread)
	case strings.HasPrefix(e.Why, "log larger") && l.MaxBytes > 0:
		return m.checkBytes(e, l.MaxBytes)
	case strings.HasPrefix(e.Why, "disk use") && l.DeleteAbove > 0:
		return m.checkDisk(e, l.DeleteAbove)
	}
	return errors.New("there is no such limit")
}

// checkAge compares the clock with the last record of the segment. A later record with an earlier time counts, too.
// A record from a clock that was years ahead counts only like that, with the right time.
func (m *model) checkAge(e *expiry, maxAge time.Duration) error {
	end := e.From + e.Bytes
	newest := m.window.latestClock
	for _, r := range m.logFrom(e.From) {
		switch {
		case m.isAhead(r.Time):
			newest = min(newest, r.Time-yearsWrong.Milliseconds())
		case r.Physical < end:
			newest = r.Time
		default:
			newest = min(newest, r.Time)
		}
	}
	if age := time.Duration(m.window.latestClock-newest) * time.Millisecond; age < maxAge {
		return fmt.Errorf("its age is %v", age)
	}
	return nil
}

// checkBytes measures the log after the segment, without copies of waiting messages.
func (m *model) checkBytes(e *expiry, maxBytes int64) error {
	from := e.From + e.Bytes
	left := e.End - from
	for _, r := range m.logFrom(from) {
		if r.isCopy {
			left -= r.Size
		}
	}
	if left < maxBytes {
		return fmt.Errorf("%d bytes are left without the copies of waiting messages", left)
	}
	return nil
}

// checkDisk compares the use of the disk with DeleteAbove.
func (m *model) checkDisk(e *expiry, deleteAbove int) error {
	const slack = 10 // percent: for the hysteresis, and for files that follow the log
	if used := 100 * e.Used / e.All; !m.window.wasFreed && used < int64(deleteAbove)-slack {
		return fmt.Errorf("%d %% of the disk are used", used)
	}
	return nil
}
