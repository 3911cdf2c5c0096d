package archiver

import (
	"context"
	"maps"
	"slices"

	"github.com/warmlog/warmlog/internal/files/archived"
	"github.com/warmlog/warmlog/internal/store/retention"
)

// This file implements retention.Archive.

// Coverage returns the part of the log that the archive has.
func (a *Archiver) Coverage(ctx context.Context) retention.Coverage {
	o := &a.options
	err := a.reader.CatchUp(ctx)
	c := retention.Coverage{IsUsed: a.IsUsed() || err != nil, MaxAge: o.MaxAge, MayLose: o.DeleteUnarchived}
	// These two can lower the End of the head. The next record resets them, so they must be read before the head.
	r, isPending := a.loaded.Load(), a.pendingOrigin().Branch != 0
	if head := a.Offer(); err == nil {
		c.Start, c.End = max(head.Start, a.freedBelow(wholeArchive)), head.End
		if r != nil && r.IsOf(head) { // the bucket may lack the last uploads
			c.End = r.End
		}
		if isPending { // its first root may need the log: see lacksLocalMessages
			c.End = min(c.End, o.Log.Min())
		}
		// Without a bucket the store cannot serve archived messages, so it keeps those that it still has.
		c.Frees = o.Bucket != nil && (o.FreeSegments || head.Log.FreesSegments())
	}
	return c
}

// HasTopic reports whether the archive has the messages that a topic shows between two physical offsets, where the log
// begins. It reads nothing from the bucket.
func (a *Archiver) HasTopic(ctx context.Context, topic string, from, to int64) bool {
	o, r := &a.options, a.loaded.Load()
	if r == nil || !r.IsOf(a.Head()) { // the messages may have expired since an earlier root
		return false
	}
	if from < r.Unbroken || to > r.End || !o.Dispatcher.AllQueuesKnown() {
		return false
	}
	for _, id := range o.Queues.IDs(topic) {
		q, exists := o.Queues.Find(topic, id)
		if !exists {
			continue
		}
		low, _, failure := q.Bounds(ctx)
		next, err := numberAt(ctx, q, to)
		if failure != nil || err != nil {
			return false
		}
		// The archive lacks messages if they have expired there, or if it is younger than this log.
		theirs := r.Queues[q.Name()]
		if next > low && (theirs.First > low || theirs.Next < next || a.freedBelow(q.Name()) > theirs.Floor) {
			return false
		}
	}
	return true
}

// BeforeExpiry saves the head under which the log is about to be deleted up to a physical offset. If the archive lacks
// that part, it also saves the trims and deletions, whose records may be in it.
func (a *Archiver) BeforeExpiry(ctx context.Context, end int64) error {
	a.saving.Lock()
	defer a.saving.Unlock()
	k := kept{Head: a.Offer()}
	if k.Head.End = min(k.Head.End, end); k.Head.End == end || !k.Head.Exists() {
		return a.save(k)
	}
	a.mu.Lock()
	names := slices.Collect(maps.Keys(a.heads.removals))
	a.mu.Unlock()
	for _, d := range a.options.Dispatcher.Tombstones().List() {
		names = append(names, archived.Name{Topic: d.Topic, ID: d.QueueID})
	}
	for q := range a.options.Queues.Each {
		names = append(names, q.Name())
	}
	isListed := map[archived.Name]bool{}
	for _, name := range names {
		m, err := a.removalOf(ctx, name)
		if err != nil {
			return err
		}
		m.Deleted, m.Trimmed = min(m.Deleted, end), min(m.Trimmed, end) // a truncation can replace the rest of the log
		if m != (archived.Removal{}) && !isListed[name] {
			k.Removals, isListed[name] = append(k.Removals, keptRemoval{[]byte(name.Topic), name.ID, m}), true
		}
	}
	return a.save(k)
}

// removalOf returns the trims and the deletion of a queue that the catalogue may lack.
func (a *Archiver) removalOf(ctx context.Context, name archived.Name) (archived.Removal, error) {
	trimmed, partial, err := a.options.Trims.Points(ctx, name.Topic, name.ID)
	deleted := a.options.Queues.DeletedBelow(name.Topic, name.ID)
	a.mu.Lock()
	m := a.heads.removals[name]
	a.mu.Unlock()
	m.Deleted, m.Trimmed = max(m.Deleted, deleted), max(m.Trimmed, trimmed, a.freedBelow(name))
	if partial.Physical > m.Deleted && (m.At <= m.Deleted || partial.Offset > m.First) {
		m.First, m.At = partial.Offset, partial.Physical
	}
	return m, err
}
