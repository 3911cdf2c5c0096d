package topicwatch

import (
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/waiters"
)

// Waiters are the long polls of a store, and the watchers that are woken together with them.
type Waiters struct {
	*waiters.Waiters
	Watchers Topics
}

// Visible is [waiters.Waiters.Visible], and marks the queue.
func (ws *Waiters) Visible(topic string, queueID int32, first int64, entries []byte) {
	ws.Watchers.Mark(topic, queueID)
	ws.Waiters.Visible(topic, queueID, first, entries)
}

// Wake is [waiters.Waiters.Wake], and marks the queue.
func (ws *Waiters) Wake(topic string, queueID int32, cause getmessage.Cause) {
	ws.Watchers.Mark(topic, queueID)
	ws.Waiters.Wake(topic, queueID, cause)
}

// WakeAll is [waiters.Waiters.WakeAll], and marks all queues.
func (ws *Waiters) WakeAll(cause getmessage.Cause) {
	ws.Watchers.MarkAll()
	ws.Waiters.WakeAll(cause)
}

// Close is [waiters.Waiters.Close], and marks all queues.
func (ws *Waiters) Close() {
	ws.Watchers.MarkAll()
	ws.Waiters.Close()
}
