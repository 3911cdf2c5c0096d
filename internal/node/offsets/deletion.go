package offsets

import (
	"context"
	"errors"
	"maps"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/store/work"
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
	m.Flag, m.Body = flagDecides, appendHead(m.Body, deletionItem, topic, group, t.consumers.NextDeletion(topic, group))
	return m
}

// FollowDeletion applies a confirmed record of [Table.RecordOfDeletion]. It leaves saving, sending and merging the
// table to their next turns. The table remembers up to 12,500 deletions, so each of these steps would make a deletion
// dearer than the last one (BenchmarkDeleteTopicAfterOthers). Only a slave that has sent no table needs it at once.
func (t *Table) FollowDeletion() {
	_, _ = t.catchUp(t.ctx) // a later call tries again, and saves report the error
	if t.log.IsMaster() && t.hasSlaveWithoutTable() {
		t.Share()
	}
}

// PrepareDeletion is called before a master deletes a topic with some queues. It appends the last commits in the topic:
// after a crash they tell which groups have consumers that must be moved to a new topic of that name. It returns the
// function that follows the confirmed deletion, and saves the table if the log has refused those commits.
func (t *Table) PrepareDeletion(ctx context.Context, topic string, ids []int32) (finish func() error) {
	queues := []consumequeue.Named{{Topic: topic}} // a new group can have an offset there before any message
	for _, id := range ids {
		queues = append(queues, consumequeue.Named{Topic: topic, ID: id})
	}
	take := func() positions.Changes { return t.consumers.TakeQueues(queues) }
	_, unrecorded := t.record(ctx, work.Class{Origin: work.Repeatable, ReplicasOptional: true}, t.log.Term(), take)
	return func() error {
		if t.FollowDeletion(); unrecorded == nil {
			return nil
		}
		t.Share()
		return t.SaveUnlessFull()
	}
}

// SaveUnlessFull is [Table.Save] after a deletion. A full disk does not fail that, because the deletion may free it.
// [Table.Unsaved] reports the failure until a later save has succeeded.
func (t *Table) SaveUnlessFull() error {
	if err := t.Save(); !errors.Is(err, warmlog.ErrNoSpace) {
		return err
	}
	return nil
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
