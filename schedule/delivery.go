package schedule

import (
	"errors"
	"math"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/work"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/schedule/journal"
)

const (
	// maxSleep is the longest pause while messages wait, because the clock can be set forward.
	maxSleep = 500 * time.Millisecond
	// retryPause follows a failed delivery.
	retryPause = 100 * time.Millisecond
	// maxRun is the number of messages that the timers and each level deliver in turn.
	maxRun = 1024
	// never is the due time if no message waits.
	never = math.MaxInt64
)

// trigger starts a run in the background.
func (s *Scheduler) trigger() {
	if s.ctx.Err() == nil && !s.queued.Swap(true) {
		go s.run()
	}
}

// disarm stops the timer and the waiter of the last run.
func (s *Scheduler) disarm() {
	if s.timer != nil {
		s.timer.Stop()
	}
	if s.unwatch != nil {
		s.unwatch()
	}
}

// run delivers due messages, and arranges the next run. It reports whether more can be delivered at once.
func (s *Scheduler) run() (more bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queued.Store(false)
	if s.disarm(); s.ctx.Err() != nil {
		return false
	}
	// Register first, so that no promotion is missed.
	s.unwatch = s.store.Register(&getmessage.Request{Topic: warmlog.JournalTopic, QueueID: journal.EmptyQueue}, time.Time{}, func(w getmessage.Woken) {
		if w.Cause == getmessage.Closed {
			s.stop()
			go s.Close()
		}
		s.trigger()
	})
	now := s.store.Now().UnixMilli()
	timerDue, timerErr := s.deliverTimers(now)
	if s.store.Role() != getmessage.Master {
		s.journal.Wake()
		return false
	}
	levelDue, levelErr := s.deliverLevels(now)
	// The wait limits the deliveries that are not durable. They stay in the log if it fails.
	_ = s.journal.Commit(s.ctx, func(*journal.State) error { return nil })
	due, err := min(timerDue, levelDue), errors.Join(timerErr, levelErr)
	if err != nil && !s.failing && s.ctx.Err() == nil && !errors.Is(err, warmlog.ErrBeyond) {
		s.o.Logger.Warn("delivering scheduled messages fails; retrying", "error", err)
	}
	if s.failing = err != nil; s.failing {
		due = min(due, now+retryPause.Milliseconds())
	}
	if due != never {
		s.timer = time.AfterFunc(min(time.UnixMilli(due).Sub(s.store.Now()), maxSleep), s.trigger)
	}
	return due <= now
}

// deliverTimers delivers the messages of At. It returns when the next one is due.
func (s *Scheduler) deliverTimers(now int64) (due int64, err error) {
	due = now
	for i := 0; i < maxRun && due <= now; i++ {
		err := s.journal.Do(s.ctx, func(st *journal.State) error {
			row, ok := st.Table(timers).First()
			if due = row.Due; !ok {
				due = never
			}
			if due > now {
				return nil
			}
			v, err := st.Attached(row)
			if err != nil {
				return err
			}
			return s.deliver(st, restore(v), journal.Change{Op: journal.Delete, Key: timers, Row: journal.Row{ID: row.ID}})
		})
		if err != nil {
			return never, err
		}
	}
	return due, nil
}

// deliver appends a message, which may be nil, with the change that marks it as delivered.
func (s *Scheduler) deliver(st *journal.State, m *message.Message, mark journal.Change) error {
	err := st.Write(work.WithOrigin(s.ctx, work.Owed), m, mark)
	if m != nil && errors.Is(err, warmlog.ErrInvalid) { // it would fail again
		s.o.Logger.Error("a scheduled message is invalid and is not delivered", "topic", m.Topic, "error", err)
		return st.Write(s.ctx, nil, mark)
	}
	return err
}
