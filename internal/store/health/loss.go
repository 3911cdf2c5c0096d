package health

import (
	"errors"
	"fmt"

	"github.com/warmlog/warmlog/message"
)

// Loss describes accepted work that cannot be done.
type Loss struct {
	What   string // such as "waiting message for orders/0"
	Count  int64  // of messages; 0 counts as 1
	Offset int64  // physical offset of the first record; negative: unknown
	Cause  error  // not nil; if it is a corruption, its place replaces Offset
}

// LossError is the cause of the condition WorkLost. It has the first loss and the last. The logger receives all.
type LossError struct {
	Count       int64 // of all losses
	first, last error
}

func (e *LossError) Error() string {
	if e.last == nil {
		return fmt.Sprintf("accepted work is lost (%d in all): %v", e.Count, e.first)
	}
	return fmt.Sprintf("accepted work is lost (%d in all): first %v; last %v", e.Count, e.first, e.last)
}

func (e *LossError) Unwrap() error { return errors.Join(e.first, e.last) }

// ReportLoss logs a loss, and adds it to the condition WorkLost, which lasts until the store is closed. Call it once,
// when the work is given up.
func (m *Monitor) ReportLoss(l Loss) {
	count := max(l.Count, 1)
	err := m.describe(l)
	m.addLoss(count, err)
	m.options.Logger.Error("accepted work is lost", "name", string(WorkLost), "count", count, "error", err)
}

// describe returns an error with the file and offset of a loss.
func (m *Monitor) describe(l Loss) error {
	if _, placed := errors.AsType[*message.CorruptionError](l.Cause); placed || l.Offset < 0 {
		return fmt.Errorf("%s: %w", l.What, l.Cause)
	}
	place := m.options.Log.Corruption(l.Offset, l.Cause)
	return fmt.Errorf("%s in %s at byte %d: %w", l.What, place.File, place.Offset, l.Cause)
}

func (m *Monitor) addLoss(count int64, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	i := m.findLocked(WorkLost, "")
	if i < 0 {
		cause := &LossError{Count: count, first: err}
		m.conditions = append(m.conditions, Condition{Name: WorkLost, Since: m.options.Clock(), Err: cause})
		return
	}
	if before, ok := errors.AsType[*LossError](m.conditions[i].Err); ok {
		m.conditions[i].Err = &LossError{Count: before.Count + count, first: before.first, last: err}
	}
}
