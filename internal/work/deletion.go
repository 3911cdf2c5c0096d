package work

// Deleter is a [Journal] that drops the work of deleted queues.
type Deleter interface {
	// Delete calls writeTombstones while the journal accepts and delivers nothing, and then drops the deleted work.
	Delete(writeTombstones func() error) error
}

// Delete deletes queues with their work: see [Deleter]. Otherwise a delivery that is under way could create a deleted
// queue again.
func (l *Ledger) Delete(writeTombstones func() error) error {
	if j, ok := l.Journal().(Deleter); ok {
		return j.Delete(writeTombstones)
	}
	return writeTombstones()
}

// HasCursor reports whether a group has a cursor in one of the selected queues of a topic.
func (l *Ledger) HasCursor(topic string, selects func(topic string, queueID int32) bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.topics[topic] {
		for id := range r.cursors {
			if selects(topic, id) {
				return true
			}
		}
	}
	return false
}
