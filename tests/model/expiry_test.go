package model_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/commitlog"
)

// logState is the part of the model that judges retention.
type logState struct {
	log          []logged // all records that the log has had
	end          int64    // physical offset after them
	announced    int64    // physical offset after the last segment of Events.Expiring
	announcement *expiry  // of that segment, until Events.Expired follows
	// reported is the physical offset below which no segment awaits Events.Expired. It must reach markedLow before the
	// call of Retain returns.
	reported, markedLow int64
	// positions are those that the journal has.
	positions  map[position]bool
	isAttached bool   // scheduler and groups are open
	applied    limits // in this session
	window     window
}

// logged is a record of the log.
type logged struct {
	*record
	isCopy  bool // of a waiting message
	reading int  // see model.date
}

// position is that of a group in any queue of a topic.
type position struct {
	group int
	topic string
}

// window has what a run of retention may have found. A run in the background can be older than the last steps. It is
// never older than the last call of Retain or Open.
type window struct {
	limits   []limits
	clocks   []int64  // the readings by which messages may expire
	doubted  []int64  // the others
	deleted  []string // topics
	wasFreed bool     // files other than segments were removed
	// The following were true all the time.
	positions  map[position]bool
	isAttached bool
}

// applyToWindow is the part of apply that concerns the findings of retention.
func (m *model) applyToWindow(e *event) {
	w := &m.window
	switch e.Kind {
	case opening:
		m.applied, m.isAttached, w.isAttached = e.Limits, false, false
		w.limits = append(w.limits, e.Limits)
		m.watchClock()
	case recovered, retained:
		m.resetWindow()
	case attached:
		m.isAttached = true
		w.isAttached = m.applied.removesNothing() // earlier runs delete nothing
	case limited:
		m.applied = e.Limits
		w.limits = append(w.limits, e.Limits)
	case clockSet:
		m.watchClock()
	case crowded:
		w.wasFreed = true
	case begun:
		m.positions[position{e.Group, e.Queue.Topic}] = true
	case deleting:
		w.wasFreed = true
		w.deleted = append(w.deleted, e.Queue.Topic)
		for g := range m.config.Groups {
			delete(m.positions, position{g, e.Queue.Topic})
			delete(w.positions, position{g, e.Queue.Topic})
		}
	}
}

func (m *model) resetWindow() {
	m.window = window{
		limits: []limits{m.applied}, wasFreed: m.isCrowded,
		positions: maps.Clone(m.positions), isAttached: m.isAttached,
	}
	m.watchClock()
}

// watchClock adds the present reading of the clock to the window.
func (m *model) watchClock() {
	all := &m.window.clocks
	if m.isDoubtful {
		all = &m.window.doubted
	}
	if !slices.Contains(*all, m.clock()) {
		*all = append(*all, m.clock())
	}
}

func (m *model) addToLog(r *record, isCopy bool) logged {
	l := logged{r, isCopy, m.date(r.Time)}
	m.log = append(m.log, l)
	m.end = r.Physical + r.Size
	return l
}

// logFrom returns the records from a physical offset on.
func (m *model) logFrom(physical int64) []logged {
	i, _ := slices.BinarySearchFunc(m.log, physical, func(r logged, at int64) int { return int(r.Physical - at) })
	return m.log[i:]
}

// expire checks that a limit applies to a segment, and that the groups that lose messages are reported.
func (m *model) expire(e *expiry) error {
	if e.Bytes == 0 {
		m.announceUnread(e.Unread)
		return nil
	}
	m.announcement = e
	// After a kill within its deletion a segment is back, although groups have skipped it and reported the loss.
	isRepeated := e.From < m.announced
	defer func() { m.announced = max(m.announced, e.From+e.Bytes) }()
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
			n := count(q.untrimmedIn(e), g, open)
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
	for _, u := range e.Unread {
		q, r := m.readerOf(u)
		left := q.firstAt(e.From+e.Bytes) - max(q.firstAt(e.From), r.settled, q.expired)
		if u.Messages > int64(left) && !m.mayBeOfDeleted(u) {
			return fmt.Errorf("segment %d reports %+v, but only %d were not removed before", e.From, u, max(left, 0))
		}
	}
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
		return m.checkAges(e, l)
	case strings.HasPrefix(e.Why, "all its messages"):
		return m.checkUnused(e, l)
	case l.KeepUnread && len(unread) > 0:
		return fmt.Errorf("it has unacknowledged messages: %+v", unread)
	case strings.HasPrefix(e.Why, "log larger") && l.MaxBytes > 0:
		return m.checkBytes(e, l.MaxBytes)
	case strings.HasPrefix(e.Why, "disk use") && l.DeleteAbove > 0:
		if hasTrims := m.config.Trims || m.config.TopicAges; hasTrims && m.checkUnused(e, l) == nil {
			return nil // it needs no limit
		}
		return m.checkDisk(e, l.DeleteAbove)
	}
	return errors.New("there is no such limit")
}

// checkUnused returns an error if a segment has a message or a unique key that must stay.
func (m *model) checkUnused(e *expiry, l limits) error {
	return errors.Join(m.checkAges(e, l), m.checkKeysFree(e))
}

// checkAges returns an error unless each message that a segment still shows has exceeded the age of its topic.
func (m *model) checkAges(e *expiry, l limits) error {
	for name, q := range m.queues {
		if name.Topic == m.deleting {
			continue
		}
		for _, shown := range q.untrimmedIn(e) {
			if err := m.checkAge(shown.logged, l.ageOf(name.Topic)); err != nil && !m.isOutvoted(shown.logged, e) {
				return err
			}
		}
	}
	return nil
}

// isOutvoted reports whether a message from the future is one of the last records of a segment, among which it is the
// only such record. The store takes its time for a damaged one, and dates the segment by the others.
func (m *model) isOutvoted(r logged, e *expiry) bool {
	after := len(m.log) - len(m.logFrom(e.From+e.Bytes))
	last := m.log[max(len(m.log)-len(m.logFrom(e.From)), after-commitlog.MinStoreTimes):after]
	return slices.ContainsFunc(m.window.clocks, func(clock int64) bool {
		future := slices.DeleteFunc(slices.Clone(last), func(l logged) bool { return !isFuture(l.Time, clock) })
		return len(future) == 1 && future[0].Physical == r.Physical
	})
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
