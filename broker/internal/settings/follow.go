package settings

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/wake"
)

// checkInterval is the time between two looks for what wakes no waiter: expired segments, repairs, and work to retry.
const checkInterval = 500 * time.Millisecond

// Follow applies records as they become visible, until ctx ends.
func (l *Log) Follow(ctx context.Context) {
	for ctx.Err() == nil {
		// First, so that a record that arrives while others are applied ends the wait. CatchUp reports an error.
		end, _ := l.queueEnd(ctx)
		l.CatchUp(ctx)
		woken := make(chan getmessage.Cause, 1)
		request := &getmessage.Request{Topic: warmlog.JournalTopic, QueueID: queue, Offset: end}
		deadline := time.Now().Add(checkInterval)
		cancel := l.store.Register(request, deadline, func(w getmessage.Woken) { woken <- w.Cause })
		select {
		case <-ctx.Done():
			cancel()
		case cause := <-woken:
			if cause == getmessage.Changed || cause == getmessage.Closed { // the next waiter may wake at once, too
				wake.Pause(ctx, checkInterval/10)
			}
		}
	}
}

// Prepare applies all records if the broker has become a master since they were last read. A request must not see the
// tables before that. It takes no lock otherwise.
func (l *Log) Prepare(ctx context.Context) {
	if l.term.Load() != l.parts.Term() && l.isMaster() {
		l.CatchUp(ctx)
	}
}

// Refresh is like CatchUp, but takes no lock unless the tables lack a visible record.
func (l *Log) Refresh(ctx context.Context) {
	if _, err := l.queueEnd(ctx); err == nil && !l.isCopying() && !l.reader.IsCurrent() { // queueEnd dispatches
		l.CatchUp(ctx)
	}
}

// CatchUp applies the visible records.
func (l *Log) CatchUp(ctx context.Context) { _ = l.catchUp(ctx) }

// catchUp is CatchUp with its error, which it has logged.
func (l *Log) catchUp(ctx context.Context) error {
	l.reading.Lock()
	defer l.reading.Unlock()
	term := l.parts.Term()
	defer l.term.Store(term)
	if l.isCopying() {
		l.reader.Rewind() // a promotion replays the log
		return nil
	}
	if term != l.term.Load() {
		l.findHiddenDeletions(ctx)
	}
	_, visible := l.store.Bounds()
	err := l.store.Dispatch(ctx)
	if err == nil {
		err = l.reader.CatchUp(ctx)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil && l.readErr == nil && ctx.Err() == nil {
		l.o.Logger.Warn("reading the changes of settings fails; retrying", "error", err)
	}
	if l.readErr = err; err == nil {
		l.reachLocked(visible, term)
	}
	return err
}

// reachLocked ends what has waited for the records below a physical offset, which were visible in a term.
func (l *Log) reachLocked(visible, term int64) {
	if s := l.unconfirmed; s != nil && (s.End <= visible || s.term < term) {
		l.unconfirmed = nil
	}
	maps.DeleteFunc(l.hidden, func(_ Key, end int64) bool { return end <= visible })
	l.publishDeletionsLocked()
	if _, now := l.store.Bounds(); l.reader.IsCurrent() { // else a truncation may have begun
		l.applied = max(l.applied, min(visible, now))
	}
	changed := l.takeOffersLocked()
	if share := l.forgetOriginsLocked() && l.isMaster(); changed || share {
		l.o.Changed(share)
	}
}

// queueEnd returns the end of the queue of the records, which is 0 without the queue.
func (l *Log) queueEnd(ctx context.Context) (int64, error) {
	_, end, err := l.store.QueueBounds(ctx, warmlog.JournalTopic, queue)
	if errors.Is(err, warmlog.ErrUnknownQueue) {
		return 0, nil
	}
	return end, err
}
