package model_test

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sort"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/trim"
	storework "github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// trimState has the offsets below which the messages of a queue are removed by trim records.
type trimState struct {
	first     int // by any record
	expired   int // by the last record that no call of Trim explains
	requested int // by a call of Trim, which may not have taken effect
	marked    int // first, before the last call of Retain
}

// reports are those of the messages that a group loses in a queue by a trim record of retention.
type reports struct {
	announced int64 // messages in the last call of Events.UnreadExpiring
	owed      int64 // unread messages for which Events.UnreadExpired is still to come
	isOverdue bool  // they had expired before the last call of Retain
	settled   int   // no further report may count a message below this offset
}

// pointsOf returns the points of a trim record, or nil. docs/reference/formats.md describes its body.
func pointsOf(v *message.View) (all []trim.Point) {
	if string(v.Topic()) != warmlog.JournalTopic || v.QueueID() != storework.TrimQueue {
		return nil
	}
	const head = 14
	for b := v.Body()[1:]; len(b) > 0; {
		end := head + int(binary.BigEndian.Uint16(b[12:]))
		all = append(all, trim.Point{
			Topic: string(b[head:end]), QueueID: int32(binary.BigEndian.Uint32(b[8:])),
			Physical: int64(binary.BigEndian.Uint64(b)),
		})
		b = b[end:]
	}
	return all
}

// isTrimmed reports whether a trim record below a physical offset has removed the message.
func (e *entry) isTrimmed(end int64) bool { return e.trimmedBy > 0 && e.trimmedBy < end }

// firstShown returns the offset of the first message in a log between two physical offsets.
func (q *queue) firstShown(logMin, end int64) int {
	return max(q.firstAt(logMin), sort.Search(len(q.entries), func(i int) bool { return !q.entries[i].isTrimmed(end) }))
}

// firstKept returns the offset of the first message that is neither trimmed nor in an announced segment.
func (m *model) firstKept(q *queue) int { return max(q.first, q.firstAt(m.announced)) }

// untrimmedIn returns the messages that a queue shows in a segment.
func (q *queue) untrimmedIn(e *expiry) []*entry {
	return q.entries[max(q.first, q.firstAt(e.From)):max(q.first, q.firstAt(e.From+e.Bytes))]
}

// raisePoints applies the points of a record. Each message that they remove was trimmed, or has exceeded its age.
func (m *model) raisePoints(r *record) error {
	for _, p := range r.Points {
		name := queueName{p.Topic, p.QueueID}
		q := m.queue(name)
		from, to := max(m.firstKept(q), q.requested), q.firstAt(p.Physical)
		for ; q.first < to; q.first++ {
			q.entries[q.first].trimmedBy = r.Physical
		}
		if from >= to || p.Topic == m.deleting {
			continue
		}
		q.expired = to
		if err := m.expireMessages(name, q.entries[from:to]); err != nil {
			return fmt.Errorf("the record at %d trims offsets %d to %d of %v: %w", r.Physical, from, to, name, err)
		}
	}
	return nil
}

// expireMessages checks that some messages of a queue are old, and that the unread ones were announced.
func (m *model) expireMessages(name queueName, entries []*entry) error {
	for _, e := range entries {
		var faults []error
		for _, l := range m.window.limits {
			faults = append(faults, m.checkAge(e.logged, l.ageOf(name.Topic)))
		}
		if !slices.Contains(faults, nil) {
			return errors.Join(faults...)
		}
	}
	for g, c := range m.config.Groups {
		if !m.window.isAttached || !slices.Contains(c.Topics, name.Topic) {
			continue
		}
		r, unread := &m.queue(name).readers[g], count(entries, g, open)
		if unread > r.announced {
			return fmt.Errorf("group %s loses %d messages, but UnreadExpiring has %d", c.Name, unread, r.announced)
		}
		r.announced, r.owed = 0, r.owed+unread
	}
	return nil
}

// checkTrimmed returns an error if a queue still has a message below an offset.
func (m *model) checkTrimmed(name queueName, below int64) error {
	if first := m.firstKept(m.queue(name)); int64(first) < below {
		return fmt.Errorf("%v is trimmed below %d, but the log has it from %d on", name, below, first)
	}
	return nil
}

// readerOf returns the queue and the group of a report.
func (m *model) readerOf(u warmlog.Unread) (*queue, *reader) {
	g := slices.IndexFunc(m.config.Groups, func(g groupConfig) bool { return g.Name == u.Group })
	q := m.queue(queueName{u.Topic, u.QueueID})
	return q, &q.readers[g]
}

// mayBeOfDeleted reports whether a report may count the messages of an earlier generation of its queue.
func (m *model) mayBeOfDeleted(u warmlog.Unread) bool {
	return slices.Contains(m.window.deleted, u.Topic)
}

// announceUnread notes a call of Events.UnreadExpiring. The removal may still fail, and be announced again.
func (m *model) announceUnread(all []warmlog.Unread) {
	for _, u := range all {
		_, r := m.readerOf(u)
		r.announced = u.Messages
	}
}

// report checks a call of Events.Expired or Events.UnreadExpired. It has each unread message that was removed, and none
// of an earlier report.
func (m *model) report(e *expiry) error {
	if e.Bytes > 0 {
		a := m.announcement
		m.announcement, m.reported = nil, max(m.reported, e.From+m.config.SegmentSize)
		if a == nil || a.From != e.From || !slices.Equal(a.Unread, e.Unread) {
			return fmt.Errorf("Events.Expired has %+v, but Events.Expiring had %+v", e.Expired, a)
		}
		return nil
	}
	for _, u := range e.Unread {
		q, r := m.readerOf(u)
		if m.mayBeOfDeleted(u) {
			r.reports = reports{}
			continue
		}
		from := max(r.settled, q.firstAt(m.reported))
		if removed := int64(q.first - from); u.Messages < r.owed || u.Messages > removed {
			return fmt.Errorf("Events.Expired has %+v instead of %d to %d messages", u, r.owed, max(removed, 0))
		}
		r.reports = reports{settled: max(from+int(u.Messages), q.expired)}
	}
	return nil
}

// markRemovals notes the removals before a call of Retain, at which the log begins at a physical offset. When the call
// returns, the runs that have made them are over.
func (m *model) markRemovals(low int64) {
	m.markedLow = low
	for _, q := range m.queues {
		q.marked = q.first
		for g := range q.readers {
			q.readers[g].isOverdue = q.readers[g].owed > 0
		}
	}
}

// settleRemovals checks that the marked removals were reported.
func (m *model) settleRemovals() error {
	if m.reported < m.markedLow {
		return fmt.Errorf("the log begins at %d, but Events.Expired has reached only %d", m.markedLow, m.reported)
	}
	for name, q := range m.queues {
		for g, c := range m.config.Groups {
			r := &q.readers[g]
			if r.isOverdue {
				return fmt.Errorf("group %s has lost %d messages of %v without Events.Expired", c.Name, r.owed, name)
			}
			r.settled = max(r.settled, q.marked)
		}
	}
	return nil
}

// excuseReports is called after an Open, at which the log begins at a physical offset. The end of a session can come
// between a removal and its Events.Expired.
func (m *model) excuseReports(low int64) {
	m.reported = max(m.reported, low)
	for _, q := range m.queues {
		for g := range q.readers {
			q.readers[g].owed = 0
		}
	}
}
