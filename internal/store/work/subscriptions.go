package work

import (
	"cmp"
	"maps"
	"slices"
)

// Subscribe records that a group reads some topics, although it may have no cursor there yet.
func (l *Ledger) Subscribe(group string, topics []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, topic := range topics {
		l.subscriptions[Position{Group: group, Topic: topic}] = struct{}{}
	}
}

// Unsubscribe undoes Subscribe.
func (l *Ledger) Unsubscribe(group string, topics []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, topic := range topics {
		delete(l.subscriptions, Position{Group: group, Topic: topic})
	}
}

// Subscriptions returns the groups of Subscribe, each at the beginning of queue 0.
func (l *Ledger) Subscriptions() []Position {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Keys(l.subscriptions))
}

// DefaultDeadLetterTopic returns the topic for the dead letters of a group whose options name none.
func DefaultDeadLetterTopic(group string) string { return deadLetterPrefix + group }

// SetDeadLetterTopic records where a group puts its dead letters.
func (l *Ledger) SetDeadLetterTopic(group, topic string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if topic == DefaultDeadLetterTopic(group) { // a broker opens a group for each name that a client chooses
		delete(l.deadLetterTopics, group)
	} else {
		l.deadLetterTopics[group] = topic
	}
}

// DeadLetterTopic returns the topic of SetDeadLetterTopic, or else the default. The ledger may be nil.
func (l *Ledger) DeadLetterTopic(group string) string {
	if l == nil {
		return DefaultDeadLetterTopic(group)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return cmp.Or(l.deadLetterTopics[group], DefaultDeadLetterTopic(group))
}
