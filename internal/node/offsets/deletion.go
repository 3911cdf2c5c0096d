package offsets

import (
	"errors"
	"maps"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/message"
)

// The offsets in a deleted topic go by a record in the batch of that deletion. Each node deletes them when it applies
// that record, and takes that back if its log loses it. The table of another node cannot anticipate it.
//
// The messages go first. A group without its offset would otherwise read them again, and repeat their results.

// RecordOfDeletion returns the record that deletes the offsets in a topic, or of a group if topic is empty. It changes
// nothing before that record is confirmed, and the table has caught up.
func (t *Table) RecordOfDeletion(topic, group string) *message.Message {
	t.Current()
	m := newRecord()
	m.Flag, m.Body = flagDecides, appendHead(m.Body, deletionItem, topic, group, t.positions.NextDeletion(topic, group))
	return m
}

// filterDeletions returns the filter for the deletions in the table of a node whose log has a fork with this one.
// The deletions in this log are complete up to the physical offset dispatched.
func filterDeletions(fork positions.Fork, dispatched int64, sender *peer) func(positions.Deletion) bool {
	reached := min(dispatched, fork.Physical)
	return func(d positions.Deletion) bool {
		if d.Record > reached && d.Record <= fork.Physical {
			sender.coming = append(sender.coming, d)
		}
		return d.Record <= reached
	}
}

// releaseDeleted removes those of a topic's groups that the master has deleted, at a slave whose disk is full. Their
// unread messages could keep that slave from ever reaching the record.
func (t *Table) releaseDeleted(groups map[string]int64, topic string) {
	var coming []positions.Deletion
	t.peersMu.Lock()
	for _, p := range t.peers {
		coming = append(coming, p.coming...)
	}
	t.peersMu.Unlock()
	if len(coming) == 0 || !errors.Is(t.log.Writable(), warmlog.ErrNoSpace) {
		return
	}
	for _, d := range coming {
		if d.Record > t.log.Dispatched() {
			maps.DeleteFunc(groups, func(group string, _ int64) bool { return d.Topic == topic || d.Group == group })
		}
	}
}
