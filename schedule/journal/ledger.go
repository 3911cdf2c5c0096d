package journal

import (
	"context"
	"errors"
	"slices"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/work"
)

// makeCurrent turns a replayed state into that of the master, and reports it to the ledger.
func (s *State) makeCurrent() {
	s.current = true
	s.held = s.head.Floor // until the holders are asked
	var cursors []work.Position
	for k, t := range s.tables {
		for r := range t.All() {
			s.countDebt(k, r, 1)
			if k.Kind == Cursors {
				cursors = append(cursors, positionOf(k, r.Value))
			}
		}
	}
	s.keepHeadroom()
	s.j.ledger.Load(cursors)
}

func positionOf(k Key, offset int64) work.Position {
	return work.Position{Group: k.Group, Topic: k.Topic, QueueID: k.QueueID, Offset: offset}
}

// ledgerJournal implements [work.Journal].
type ledgerJournal struct{ j *Journal }

func (l ledgerJournal) LowerFloor(ctx context.Context, physical int64) error {
	return l.j.Do(ctx, func(s *State) error {
		s.lowered = min(s.lowered, physical)
		return s.hold(ctx, min(s.held, physical))
	})
}

// Positions returns the oldest unacknowledged offsets. A slave replays the journal for them.
func (l ledgerJournal) Positions(ctx context.Context) (all []work.Position, err error) {
	err = l.j.Do(ctx, func(s *State) error {
		all = s.positions()
		return nil
	})
	if !errors.Is(err, warmlog.ErrRole) {
		return all, err
	}
	s, err := l.j.load(ctx, l.j.store.Term())
	if err != nil {
		return nil, err
	}
	return s.positions(), nil
}

// positions returns the oldest unacknowledged offset of each group, except in the topics of holders. An open group
// without a cursor has read nothing.
func (s *State) positions() []work.Position {
	all := slices.DeleteFunc(s.j.ledger.Subscriptions(), func(p work.Position) bool {
		return s.tables[Key{Kind: Cursors, Group: p.Group, Topic: p.Topic}] != nil
	})
	for k, t := range s.tables {
		if k.Kind != Cursors || s.j.ledger.IsHeld(k.Topic) {
			continue
		}
		cursor, _ := t.First()
		p := positionOf(k, cursor.Value)
		k.Kind = Leases
		for lease := range s.tables[k].All() {
			p.Offset = min(p.Offset, lease.ID)
		}
		all = append(all, p)
	}
	return all
}
