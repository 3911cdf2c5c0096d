package work

// Delete deletes queues with their work: see [Journal]. Otherwise a delivery that is under way could create a deleted
// queue again.
func (l *Ledger) Delete(writeTombstones func() error) error {
	if j := l.Journal(); j != nil {
		return j.Delete(writeTombstones)
	}
	return writeTombstones()
}

// HasCursor reports whether a group has a cursor in one of the selected queues of a topic.
func (l *Ledger) HasCursor(topic string, selects func(topic string, queueID int32) bool) bool {
	j := l.Journal()
	return j != nil && j.HasCursor(func(t string, queueID int32) bool { return t == topic && selects(t, queueID) })
}
