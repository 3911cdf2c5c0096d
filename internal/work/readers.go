package work

// topicGroups are the groups of a topic, by name.
type topicGroups map[string]*reader

// reader is a group in a topic. It counts for all queues, also for those that it has not read yet.
type reader struct {
	subscribed bool // the group was opened with the topic
	// unfunded is set from the time when the group begins or goes back until the disk has the space for its backlog.
	// Until then its leases must leave the space of all other work.
	unfunded bool
	cursors  map[int32]int64 // by queue: the first offset that was never leased
}

// Subscribe records that a group reads some topics, although it may have no cursor there yet.
func (l *Ledger) Subscribe(group string, topics []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, topic := range topics {
		l.readerLocked(group, topic).subscribed = true
	}
}

// Unsubscribe undoes Subscribe.
func (l *Ledger) Unsubscribe(group string, topics []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, topic := range topics {
		if r := l.topics[topic][group]; r != nil {
			r.subscribed = false
			l.pruneLocked(group, topic)
		}
	}
}

// SetCursor records the first offset that a group has never leased.
func (l *Ledger) SetCursor(p Position) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.setCursorLocked(p)
}

func (l *Ledger) setCursorLocked(p Position) {
	r := l.readerLocked(p.Group, p.Topic)
	if p.Offset < r.cursors[p.QueueID] {
		l.addBacklogLocked(r)
	}
	r.cursors[p.QueueID] = p.Offset
}

// addBacklogLocked notes that a reader has got messages which no append has paid for.
func (l *Ledger) addBacklogLocked(r *reader) {
	r.unfunded = true
	l.unfunded.Store(true)
	l.Invalidate()
}

// IsFunded reports whether the space for the first leases of a group in a topic is set aside.
func (l *Ledger) IsFunded(group, topic string) bool {
	if !l.unfunded.Load() || l.options.EvictsUnread() || l.IsHeld(topic) {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.topics[topic][group]
	return r != nil && !r.unfunded
}

// fundAllLocked notes that the disk has the space for all readers.
func (l *Ledger) fundAllLocked() {
	l.reloaded = false
	if !l.unfunded.Swap(false) {
		return
	}
	for _, groups := range l.topics {
		for _, r := range groups {
			r.unfunded = false
		}
	}
}

// Subscriptions returns the groups of Subscribe, each at the beginning of queue 0.
func (l *Ledger) Subscriptions() (all []Position) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for topic, groups := range l.topics {
		for group, r := range groups {
			if r.subscribed {
				all = append(all, Position{Group: group, Topic: topic})
			}
		}
	}
	return all
}

// DeleteCursor undoes SetCursor.
func (l *Ledger) DeleteCursor(group, topic string, queueID int32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if r := l.topics[topic][group]; r != nil {
		delete(r.cursors, queueID)
		l.pruneLocked(group, topic)
	}
}

// Load replaces all cursors by those of a journal that was loaded. The caller has called SetRows.
func (l *Ledger) Load(cursors []Position) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for topic, groups := range l.topics {
		for group, r := range groups {
			clear(r.cursors)
			l.addBacklogLocked(r)
			l.pruneLocked(group, topic)
		}
	}
	for _, p := range cursors {
		l.setCursorLocked(p)
	}
	l.loaded, l.reloaded = true, true
	l.debt.Store(0)
	l.inherited.Store(0)
	l.Invalidate()
}

// Unload undoes Load in a store that has become a slave.
func (l *Ledger) Unload() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.loaded = false
}

// readerLocked returns the reader of a group in a topic, and creates it if necessary.
func (l *Ledger) readerLocked(group, topic string) *reader {
	if r := l.topics[topic][group]; r != nil {
		return r
	}
	if l.topics[topic] == nil {
		l.topics[topic] = topicGroups{}
	}
	r := &reader{cursors: map[int32]int64{}}
	l.topics[topic][group] = r
	l.jobCost.Store(max(l.jobCost.Load(), l.topicCostLocked(topic)))
	l.addBacklogLocked(r)
	return r
}

// pruneLocked deletes a reader that has neither a subscription nor a cursor.
func (l *Ledger) pruneLocked(group, topic string) {
	groups := l.topics[topic]
	if r := groups[group]; !r.subscribed && len(r.cursors) == 0 {
		delete(groups, group)
	}
	if len(groups) == 0 {
		delete(l.topics, topic)
	}
}

// topicCostLocked returns the cost of a message for all groups of its topic.
func (l *Ledger) topicCostLocked(topic string) (bytes int64) {
	for group := range l.topics[topic] {
		bytes += l.options.Costs.Job(len(group) + len(topic))
	}
	return bytes
}
