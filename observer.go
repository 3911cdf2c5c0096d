package warmlog

import (
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/dispatch"
	"github.com/warmlog/warmlog/internal/store/trim"
	"github.com/warmlog/warmlog/message"
)

// Observer counts the work of a store, as package metrics does. Its methods are called concurrently and with locks held:
// they must not block, or call the store.
//
// Dispatched counts each message once, when it reaches the queue of its consumers. So a message that waits for its time
// counts when it is delivered. The store's own records, such as acknowledgements and trims, are no messages.
type Observer interface {
	Dispatched(messages int)                // new messages have reached their queues
	Pulled(*getmessage.Batch)               // Get has succeeded; the batch is valid during the call
	ColdRead(bytes int, took time.Duration) // a pull or its read-ahead has read the log by system call
	Synced(took time.Duration)              // a segment was synced
}

// Observe adds an observer for as long as the store is open. A store without one counts nothing.
func (s *Store) Observe(o Observer) {
	for o != nil {
		if next := s.observers.Load(); s.observers.CompareAndSwap(next, &observer{o, next}) {
			s.dispatch.SetObserver(dispatch.Observer{Counts: hasNewMessages, Dispatched: s.observers.dispatched})
			return
		}
	}
}

// hasNewMessages reports whether each entry in the queues of a topic is a further message for consumers. A light
// message queue only lists messages of another topic.
func hasNewMessages(topic string) bool {
	return !trim.IsInternalTopic(topic) && !message.IsLight(topic)
}

// observers is a linked list that is read without a lock.
type observers struct{ atomic.Pointer[observer] }

type observer struct {
	Observer
	next *observer
}

func (list *observers) dispatched(messages int) {
	for o := list.Load(); o != nil; o = o.next {
		o.Dispatched(messages)
	}
}

func (list *observers) coldRead(bytes int, took time.Duration) {
	for o := list.Load(); o != nil; o = o.next {
		o.ColdRead(bytes, took)
	}
}

func (list *observers) synced(took time.Duration) {
	for o := list.Load(); o != nil; o = o.next {
		o.Synced(took)
	}
}
