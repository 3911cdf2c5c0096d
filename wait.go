package warmlog

import (
	"context"
	"errors"
	"time"

	"github.com/warmlog/warmlog/getmessage"
)

// Register calls fn once, when a pull that found nothing yet should be repeated, or at the deadline (the
// zero time is none). [getmessage.Waiters.Register] has the details. fn runs on another goroutine. It
// should not block, and must not close this store. cancel reports whether it was in time.
//
// These events wake waiters, or do not:
//
//	no message can arrive at the offset       Changed, at once: below the queue's minimum; on a
//	                                          master above its end, or not 0 in an unknown queue
//	Append, AppendRaw, SetVisibleLimit up     Arrived, when the message is visible in its queue
//	SetVisibleLimit down, retention           not woken: visible messages stay visible
//	DeleteTopic, DeleteQueue, ApplyDeletions  Deleted, when the queue was cleared
//	Truncate, SetRole                         Changed, all waiters: the answer may be another one
//	a failure (ErrFailed)                     not woken: a pull would find nothing new
//	Close                                     Closed, also for later registrations
//
// A store that was opened for reading only polls for another process's messages every 50 ms while there
// are waiters. An error wakes all of them with Changed, and Get returns it.
func (s *Store) Register(req *getmessage.Request, deadline time.Time, fn func(getmessage.Woken)) (cancel func() bool) {
	return s.waiters.Register(req, deadline, fn)
}

// newWaiters returns the store's waiters. In a read-only store they start followForWaiters.
func (s *Store) newWaiters() *getmessage.Waiters {
	ws := getmessage.NewWaiters(s.findQueue, s.reader.Role)
	if s.w == nil {
		s.waited = make(chan struct{}, 1)
		ws.OnRegister = func() {
			select {
			case s.waited <- struct{}{}:
			default: // followForWaiters has not received the last signal yet
			}
		}
	}
	return ws
}

// findQueue returns a queue for waiters, nil for an unknown one.
func (s *Store) findQueue(topic string, id int32) getmessage.Queue {
	if q := s.queues.Get(topic, id); q != nil {
		return q
	}
	return nil // a nil *Queue would not be a nil Queue
}

// followInterval is the interval at which a read-only store polls for new messages while there are
// waiters. It reads a few bytes each time, and the directory once a second.
const followInterval = 50 * time.Millisecond

// followForWaiters follows the log while there are waiters, until ctx ends.
func (s *Store) followForWaiters(ctx context.Context) {
	for {
		select {
		case <-s.waited:
		case <-ctx.Done():
			return
		}
		for s.waiters.Len() > 0 {
			select {
			case <-time.After(followInterval):
			case <-ctx.Done():
				return
			}
			if err := s.follow(ctx); errors.Is(err, ErrClosed) {
				return
			} else if err != nil {
				s.waiters.WakeAll(getmessage.Changed)
			}
		}
	}
}
