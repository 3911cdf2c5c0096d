package metadata

import (
	"maps"
	"slices"

	"github.com/warmlog/warmlog/broker/internal/protocol"
)

// MayRead reports whether the forbiddenTable of subscriptionGroup.json lets a group read a topic. Like RocketMQ's
// brokers, each broker has its own such table.
func (t *Tables) MayRead(group, topic string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.forbidden[group][topic]&protocol.PermRead == 0
}

// dropForbidden removes those of some groups from the forbiddenTable that are deleted. It replaces the map, which
// snapshots share.
func (t *Tables) dropForbidden(all *groupEntries, groups ...string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, group := range groups {
		if _, listed := t.forbidden[group]; listed && all.Entry(group).IsDeletion() {
			t.forbidden = maps.Clone(t.forbidden)
			delete(t.forbidden, group)
		}
	}
}

// dropAllForbidden removes all deleted groups from the forbiddenTable.
func (t *Tables) dropAllForbidden() {
	t.mu.Lock()
	listed := slices.Collect(maps.Keys(t.forbidden))
	t.mu.Unlock()
	t.groups.Change(func(all *groupEntries) { t.dropForbidden(all, listed...) })
}
