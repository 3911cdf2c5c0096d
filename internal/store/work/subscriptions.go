package work

import (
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
