package work

import "github.com/warmlog/warmlog/message"

// Deletion is the deletion of a topic, with the records that must share its fate.
type Deletion struct {
	Topic string
	Term  int64 // see warmlog.Replica.Term
	// With are appended in one batch with the deletion, and also if the store knows nothing of the topic.
	With []*message.Message
	Call Call // see Class
}

// Delete deletes queues with their work: see [Journal]. Otherwise a delivery that is under way could create a deleted
// queue again.
func (l *Ledger) Delete(appendRecords func() error) error {
	if j := l.Journal(); j != nil {
		return j.Delete(appendRecords)
	}
	return appendRecords()
}

// HasCursor reports whether a group has a cursor in one of the selected queues of a topic.
func (l *Ledger) HasCursor(topic string, selects func(topic string, queueID int32) bool) bool {
	j := l.Journal()
	return j != nil && j.HasCursor(topic, selects)
}
