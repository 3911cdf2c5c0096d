package settings

import (
	"context"
	"errors"
	"fmt"

	"github.com/warmlog/warmlog"
)

// A broker knows the ages of its topics if two things hold:
//
//   - Its table is complete: see [metadata.Tables.AgesLack]. A document tells whether the table of its sender is. So
//     a complete table completes the others, and an incomplete one does not pass for complete at a new slave.
//   - Its table is current: the broker is the master, or has received the master's table on its present connection.
//
// A new table is complete at the broker that begins the log. Only that broker can tell, and only during that epoch. So
// it decides as it becomes the master, and the others decide when they get its table. Neither waits for a timer, which
// a change of the roles could overtake.
//
// A slave need not have reached the end of its master's log for that. The master's table has the changes that are still
// to come: see [Log.OfferedAges]. Otherwise a slave with a full disk could neither delete nor continue.

// AgesDoubt returns why the ages of topics may be outdated, or nil. It completes a table that has nothing to learn, so
// the broker calls it after each change of its role.
func (l *Log) AgesDoubt(ctx context.Context) error {
	l.Prepare(ctx)
	hasOthers := func() bool { return !l.o.CopiesTables && l.writesRecords(ctx) }
	if err := l.outdated(); err != nil && hasOthers() {
		return fmt.Errorf("the ages of topics may have changed: %w", err)
	}
	if l.o.Tables.AgesLack() == nil {
		return nil
	}
	if isAccepted := l.o.Tables.Catalog().Lack.IsAccepted() || hasOthers() && l.hasNothingToLearn(); isAccepted {
		l.o.Tables.AcceptAges()
		l.o.Changed(true)
	}
	return l.o.Tables.AgesLack()
}

// outdated returns why the table of topics may not be current.
func (l *Log) outdated() error {
	if err := l.parts.Replication.Outdated(string(Topics)); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.readErr == nil || errors.Is(l.readErr, warmlog.ErrNoSpace) { // only retention can end a lack of space
		return nil
	}
	return fmt.Errorf("their records cannot be read: %w", l.readErr)
}

// hasNothingToLearn reports whether no other broker has ages that a current table lacks: this one has begun the log, or
// follows a master with a complete table.
func (l *Log) hasNothingToLearn() bool {
	if l.isMaster() {
		return l.parts.Replication.AcceptedFrom() == 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.othersLackAges
}

// compareAgesLocked follows the merge of another broker's topics. It reports whether this broker has to save and send
// its own.
func (l *Log) compareAgesLocked(from sender) (isUnsent bool) {
	l.othersLackAges = from.lacksAges
	switch {
	case from.lacksAges:
		// The sender waits for an answer, even if the tables are equal. Two incomplete brokers must not answer each
		// other for ever, so only the master of them does.
		return l.o.Tables.AgesLack() == nil || l.isMaster()
	case from.hasAges:
		return l.o.Tables.AcceptAges()
	}
	return false
}
