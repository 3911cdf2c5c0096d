package journal

import (
	"context"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/work"
	"github.com/warmlog/warmlog/message"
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
	acks          int64 // to acknowledge all leases
}

// count adds a row to the usage, or subtracts it with a sign of -1.
func (s *State) count(k Key, r Row, sign int64) {
	s.rows += sign
	s.live += sign * rowBytes
	if r.size > 0 {
		s.waiting += sign
		s.live += sign * (r.size + recordBytes)
	}
	if s.current {
		s.countDebt(k, r, sign)
	}
}

// countDebt is the part of count that only the master needs.
func (s *State) countDebt(k Key, r Row, sign int64) {
	costs := s.j.ledger.Costs()
	if r.size > 0 {
		s.deliveries += sign * costs.Delivery(r.size, s.j.store.SegmentSize())
	}
	if k.Kind == Leases {
		s.acks += sign * costs.Ack(len(k.Group)+len(k.Topic))
	}
}

// keepHeadroom reports the usage to the ledger, which makes the log allocate a part of it.
func (s *State) keepHeadroom() {
	rows := work.Rows{Waiting: s.waiting, Deliveries: s.deliveries, Acks: s.acks}
	if s.head.Floor != noFloor {
		rows.Snapshot = s.rows*rowBytes + int64(len(s.tables))*maxKeyBytes + min(s.j.store.SegmentSize()/16, maxSlack)
	}
	s.j.ledger.SetRows(rows)
}

// fund is the disk space that a write may use. Each includes the ones before it.
type fund uint8

const (
	newWork  fund = iota // the space of producers, up to Retention.RefuseAbove
	spare                // the same without that limit
	margin               // the margin that producers leave to consumers
	unfunded             // the space that all other work leaves to a group whose backlog does not fit
	setAside             // the space that the ledger counts for accepted work
	headroom             // the space that the log keeps allocated
)

func (f fund) priority() warmlog.Priority {
	switch f {
	case newWork:
		return warmlog.Ordinary
	case headroom:
		return warmlog.Compacting
	}
	return warmlog.Urgent
}

// effect summarizes the changes of a record.
type effect struct {
	attaches bool
	// It ends the wait of a timer, or of a message in a delay level.
	endsTimer, endsDelay bool
	frees                bool // it deletes a lease or a table
	// advances is set if it moves a cursor forward, and isFunded unless the space for that group is missing.
	advances, isFunded bool
	seeks              bool
}

func (s *State) effectOf(changes []Change) (e effect) {
	for _, c := range changes {
		switch k := c.Key; {
		case c.Op == Attach:
			e.attaches = true
		case c.Op == Delete && k.Kind == Timers:
			e.endsTimer = true
		case c.Op == Put && k.Kind == Levels:
			e.endsDelay = true
		case c.Op == Delete && k.Kind == Leases, c.Op == Clear && s.tables[k] != nil:
			e.frees = true
		case c.Op == Put && k.Kind == Versions:
			e.seeks = true
		case c.Op == Put && k.Kind == Cursors:
			old, exists := s.tables[k].First()
			e.advances = !exists || c.Row.Value > old.Value
			e.isFunded = s.j.ledger.IsFunded(k.Group, k.Topic)
		}
	}
	return e
}

// fundOf decides which disk space a write may use. Only writes that finish work may use space that is set aside, so
// that no sequence of calls can exhaust it.
func (s *State) fundOf(origin work.Origin, hasMessage bool, e effect) fund {
	switch {
	case origin == work.Freeing:
		return headroom
	case s.compacting: // it only shortens replays, or the log of slaves
		return spare
	case e.attaches && origin == work.New:
		return newWork
	case e.attaches:
		return spare
	case e.endsTimer && s.deliveries+s.j.ledger.HeldBytes() <= s.j.ledger.MaxCopies(): // the headroom shrinks too
		return headroom
	case e.endsTimer || e.endsDelay || origin == work.Owed:
		return setAside
	case hasMessage:
		return margin
	case e.frees || e.seeks && e.advances:
		return headroom
	case e.advances && e.isFunded:
		return setAside
	case e.advances:
		return unfunded
	}
	return margin
}

// admit asks the ledger for the disk space of a record and its messages, unless that space is set aside. The store
// itself asks for new work.
func (s *State) admit(ctx context.Context, from fund, all []*message.Message) error {
	var a work.Append
	switch from {
	case spare:
		a.Sender = work.Copier
	case margin:
		a = work.Append{Sender: work.Consumer, Messages: all[1:]}
	case unfunded:
		a.Sender = work.Latecomer
	default:
		return nil
	}
	for _, m := range all {
		a.Bytes += s.j.ledger.Costs().Record + int64(len(m.Body)+len(m.Topic)+len(m.Tags)+len(m.Keys))
		for _, p := range m.Properties {
			a.Bytes += int64(len(p.Name) + len(p.Value) + 2)
		}
	}
	return s.j.ledger.Admit(ctx, a)
}
