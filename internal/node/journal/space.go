package journal

import (
	"context"
	"slices"

	"github.com/warmlog/warmlog/internal/store/work"
)

const (
	// rowBytes and recordBytes estimate the size of a row in a snapshot, and of a journal record with one change.
	rowBytes, recordBytes = 48, 200
	// maxSlack is the headroom beyond the estimates, in bytes. It also covers seeks and deletions of groups.
	maxSlack = 64 << 10
)

// usage is the disk space that a state takes and will take, in bytes.
type usage struct {
	rows, waiting int64 // all rows, and those with an attachment
	live          int64 // to append all rows and attachments again
	deliveries    int64 // to deliver all attachments
}

// count adds a row to the usage, or subtracts it with a sign of -1.
func (s *State) count(r Row, sign int64) {
	s.rows += sign
	s.live += sign * rowBytes
	if r.size > 0 {
		s.waiting += sign
		s.live += sign * (r.size + recordBytes)
		s.deliveries += sign * s.j.costs.Delivery(r.size, s.j.store.SegmentSize())
	}
}

// keepHeadroom reports the usage to the ledger, which makes the log allocate a part of it.
func (s *State) keepHeadroom() {
	rows := work.Rows{Waiting: s.waiting, Deliveries: s.deliveries}
	if s.head.KeepPoint != noKeepPoint {
		rows.Snapshot = (s.rows-s.unsaved.extraRows)*rowBytes + int64(len(s.tables))*maxKeyBytes +
			min(s.j.store.SegmentSize()/16, maxSlack)
	}
	s.j.ledger.SetRows(rows)
}

// classify returns the class of a write, from that which its caller has named.
func (s *State) classify(ctx context.Context, class work.Class, hasMessage bool, changes []Change) work.Class {
	class.Origin = s.originOf(ctx, class.Origin, hasMessage, changes)
	if class.Origin == work.Progress || class.Origin == work.Accepted { // the others stay in memory, or have more room
		class.Input = s.inputOf(hasMessage, changes)
	}
	return class
}

// inputOf returns the first message that changes of a group acknowledge, or nil.
func (s *State) inputOf(hasMessage bool, changes []Change) (first *work.Position) {
	for _, c := range changes {
		offset, isInput := s.acknowledged(hasMessage, c)
		if isInput && (first == nil || offset < first.Offset) {
			first = &work.Position{Group: c.Key.Group, Topic: c.Key.Topic, QueueID: c.Key.QueueID, Offset: offset}
		}
	}
	return first
}

// acknowledged returns the first offset that a change acknowledges, if there is one. The first cursor of a group counts
// only with a message, because new groups can be made without end.
func (s *State) acknowledged(hasMessage bool, c Change) (offset int64, ok bool) {
	switch {
	case c.Op == Delete && c.Key.Kind == Leases, c.Op == Put && c.Key.Kind == Completed:
		return c.Row.ID, true
	case c.Op != Put || c.Key.Kind != Cursors:
		return 0, false
	}
	if old, exists := s.tables[c.Key].First(); exists {
		return old.Value, c.Row.Value > old.Value
	}
	return c.Row.Value - 1, hasMessage && c.Row.Value > 0
}

// originOf returns the origin of a write, from that which its caller has named and from its changes. Only writes that
// finish work may use space that is set aside, so that no sequence of calls can exhaust it.
func (s *State) originOf(ctx context.Context, named work.Origin, hasMessage bool, changes []Change) work.Origin {
	var attaches, delivers, frees, seeks, advances bool
	for _, c := range changes {
		switch k := c.Key; {
		case c.Op == Attach:
			attaches = true
		case c.Op == Delete && k.Kind == Timers, c.Op == Put && k.Kind == Levels:
			delivers = true
		case c.Op == Clear:
			frees = frees || s.isLogged(k)
		case c.Op == Put && k.Kind == Versions:
			seeks = true
		case c.Op == Put && k.Kind == Cursors:
			old, exists := s.tables[k].First()
			advances = !exists || c.Row.Value > old.Value
		}
	}
	releases := frees || seeks && advances
	switch {
	case named == work.Freeing:
		return named
	case s.compacting: // it only shortens replays, or the log of slaves
		return work.Copy
	case attaches && named == work.New:
		return named
	case attaches:
		return work.Copy
	case delivers:
		return work.Owed
	case named == work.Owed:
		return named
	case releases && !hasMessage:
		return s.originOfRelease(ctx, changes)
	case named == work.New:
		return work.Progress
	}
	return named
}

// originOfRelease returns the origin of a seek, or of the deletion of tables. Only a group that the log has a cursor of
// can count as freeing: the headroom is sized for those, whereas new groups can be made without end.
func (s *State) originOfRelease(ctx context.Context, changes []Change) work.Origin {
	i := slices.IndexFunc(changes, func(c Change) bool { return c.Key.Kind == Cursors && s.isLogged(c.Key) })
	if i < 0 {
		return work.Partial
	}
	c := changes[i]
	if c.Op == Clear { // the need for headroom falls with the deleted tables
		return work.Releasing
	}
	return s.j.ledger.ExitOf(ctx, c.Key.Topic, c.Key.QueueID).OriginOfSeek(s.oldestOf(c.Key).Offset, c.Row.Value)
}
