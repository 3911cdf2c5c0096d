package journal

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/base/backoff"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/work"
)

// A write whose loss only repeats messages takes effect in memory if the disk is full. So do renewals of leases while
// too few slaves are in sync. The state then remembers the version of each changed row that the log has. A save writes
// only the difference, so a drained queue costs one row, however many messages it had.
//
// Invariant: the log has an earlier state of each queue in which no unacknowledged message is passed over.

// unsaved has the changes that the log lacks.
type unsaved struct {
	tables map[Key]*unsavedTable
	// extraRows is the number of rows in memory minus that in the log.
	extraRows int64
	// refusal is the cause of the condition ProgressUnsaved, or nil. It ends when all is saved.
	refusal error
	// Do tries a save from retryAt on, and may use the headroom for it from headroomAt on.
	retryAt, headroomAt time.Time
	// pauses are the times between two saves from the headroom. A write that finds space resets them.
	pauses backoff.Backoff
}

// unsavedTable has the logged versions of the changed rows of a table, by ID.
type unsavedTable struct {
	stamp int64
	rows  map[int64]loggedRow
}

// loggedRow is a row as the log has it.
type loggedRow struct {
	Row
	exists bool
}

// logged returns the logged version of a row, if the row has changed since.
func (u *unsaved) logged(k Key, id int64) (r loggedRow, isChanged bool) {
	if t := u.tables[k]; t != nil {
		r, isChanged = t.rows[id]
	}
	return r, isChanged
}

// oldestLogged returns an offset below which the log has all acknowledgements of a group in a queue. k is the key of
// one of its tables, and oldest the same offset in memory.
func (u *unsaved) oldestLogged(k Key, oldest int64) int64 {
	if cursor, hasMoved := u.logged(k.as(Cursors), 0); hasMoved {
		oldest = min(oldest, cursor.Value) // 0 if the log has no cursor
	}
	if leases := u.tables[k.as(Leases)]; leases != nil {
		for id, lease := range leases.rows {
			if lease.exists {
				oldest = min(oldest, id)
			}
		}
	}
	return oldest
}

// isLogged reports whether a table exists, and the log has the cursor of its queue.
func (s *State) isLogged(k Key) bool {
	cursor, isChanged := s.unsaved.logged(k.as(Cursors), 0)
	return s.tables[k] != nil && (!isChanged || cursor.exists)
}

// loggedRows yields the rows that a replay would find.
func (s *State) loggedRows(yield func(Key, Row) bool) {
	for k, t := range s.tables {
		for r := range t.All() {
			if _, isChanged := s.unsaved.logged(k, r.ID); !isChanged && !yield(k, r) {
				return
			}
		}
	}
	for k, t := range s.unsaved.tables {
		for _, r := range t.rows {
			if r.exists && !yield(k, r.Row) {
				return
			}
		}
	}
}

// needsNoRecord reports whether changes stay in memory without an attempt to write them: the last attempt has found no
// space, or they only delete rows that the log lacks.
func (s *State) needsNoRecord(class work.Class, changes []Change) bool {
	if len(changes) == 0 || len(s.unsaved.tables) == 0 || !class.Origin.Rule().StaysInMemory {
		return false
	}
	return s.unsaved.refusal != nil || !slices.ContainsFunc(changes, func(c Change) bool {
		r, isChanged := s.unsaved.logged(c.Key, c.Row.ID)
		return c.Op != Delete || !isChanged || r.exists
	})
}

// keepInMemory applies changes that the store has refused, or returns why they must not take effect.
func (s *State) keepInMemory(class work.Class, refusal error, changes []Change) error {
	switch {
	case errors.Is(refusal, warmlog.ErrNoSpace) && class.Origin.Rule().StaysInMemory:
		err := s.applyInMemory(changes)
		if err == nil {
			s.setRefusal(refusal)
		}
		return err
	case errors.Is(refusal, parts.ErrTooFew) && class.ReplicasOptional && areRenewals(changes):
		return s.applyInMemory(changes)
	}
	return refusal
}

// applyInMemory applies puts and deletions without a record. It fails in a store that is closed, has failed or has lost
// its lease.
func (s *State) applyInMemory(changes []Change) error {
	if err := s.j.store.Health(); errors.Is(err, warmlog.ErrClosed) || errors.Is(err, warmlog.ErrFailed) {
		return err
	}
	if err := s.j.parts.ReplicasRefusal(); err != nil && !errors.Is(err, parts.ErrTooFew) {
		return err
	}
	s.j.hasUnsaved.Store(true)
	u := &s.unsaved
	if u.tables == nil {
		u.tables = map[Key]*unsavedTable{}
	}
	for i := range changes {
		c := &changes[i]
		c.stamp = s.Stamp(c.Key.Topic, c.Key.QueueID)
		if u.tables[c.Key] == nil {
			u.tables[c.Key] = &unsavedTable{stamp: c.stamp, rows: map[int64]loggedRow{}}
		}
		if _, isChanged := u.logged(c.Key, c.Row.ID); !isChanged {
			r, exists := s.tables[c.Key].Get(c.Row.ID)
			u.tables[c.Key].rows[c.Row.ID] = loggedRow{r, exists}
		}
	}
	before := s.rows
	s.apply(changes, 0, 0)
	u.extraRows += s.rows - before
	for _, c := range changes {
		if r, _ := u.logged(c.Key, c.Row.ID); c.Op == Delete && !r.exists {
			s.forget(c.Key, c.Row.ID)
		}
	}
	return nil
}

// forget ends the difference between a row and the log.
func (s *State) forget(k Key, id int64) {
	u := &s.unsaved
	logged, isChanged := u.logged(k, id)
	if !isChanged {
		return
	}
	if _, exists := s.tables[k].Get(id); exists && !logged.exists {
		u.extraRows--
	} else if !exists && logged.exists {
		u.extraRows++
	}
	delete(u.tables[k].rows, id)
	if len(u.tables[k].rows) == 0 {
		delete(u.tables, k)
	}
}

// noteLogged records that the log has changes. It is called before they are applied.
func (s *State) noteLogged(changes []Change) {
	for i := 0; i < len(changes) && len(s.unsaved.tables) > 0; i++ {
		s.forget(changes[i].Key, changes[i].Row.ID)
	}
}

// forgetDeleted forgets the changes of deleted queues.
func (s *State) forgetDeleted() {
	for k, t := range s.unsaved.tables {
		if t.stamp < s.Generation(k.Topic, k.QueueID) {
			for id := range t.rows {
				s.forget(k, id)
			}
		}
	}
}

// setRefusal sets the condition ProgressUnsaved, or clears it with nil.
func (s *State) setRefusal(cause error) {
	u := &s.unsaved
	if cause == nil && u.refusal == nil {
		return
	}
	if cause != nil {
		u.retryAt = time.Now().Add(retryPause)
		u.postponeHeadroom()
		cause = fmt.Errorf("leases and acknowledgements are in memory only; a crash repeats their messages: %w", cause)
	}
	u.refusal = cause
	s.j.parts.Health.Update(health.ProgressUnsaved, "", cause)
}
