package catalog

import (
	"context"
	"encoding/json"
	"fmt"
	"math"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/store/statelog"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// queue is the queue of warmlog.JournalTopic with the records.
const queue = work.SettingsQueue

// record is the body of a record, as JSON. Those of a broker have further members, and can concern other tables.
type record struct {
	Table  string   `json:"table"`
	Name   string   `json:"name"`
	Epoch  int64    `json:"epoch"`
	Before RawEntry `json:"before,omitzero"`
	After  RawEntry `json:"after,omitzero"`
}

// decodeRecord returns the content of a record. ok is false unless it changes a topic.
func decodeRecord(v *message.View) (r record, ok bool, err error) {
	if err := json.Unmarshal(v.Body(), &r); err != nil {
		return r, false, fmt.Errorf("%w: %w", statelog.ErrMalformed, err)
	}
	return r, r.Table == TableName && r.After.Stamp != 0, nil
}

// recordOf returns the record that replaces an entry by a topic, or deletes it if that is nil.
func (c *Catalog) recordOf(name string, before Entry[tables.Topic], after *tables.Topic) *message.Message {
	r := record{Table: TableName, Name: name, Epoch: c.replication.Epoch()}
	r.Before.Stamp, r.After.Stamp = before.Stamp, NextStamp(before.Stamp)
	if before.Value != nil {
		r.Before.Value = before.Value.Encode(name)
	}
	if after != nil {
		r.After.Value = after.Encode(name)
	}
	body, _ := json.Marshal(r) // cannot fail
	return &message.Message{Topic: warmlog.JournalTopic, QueueID: queue, Body: body}
}

// decodeEntry returns the entry in a record. A deletion keeps its stamp, because a broker that opens the store
// takes the record with the highest one.
func decodeEntry(name string, raw RawEntry) (Entry[tables.Topic], error) {
	if raw.Value == nil {
		return Entry[tables.Topic]{Stamp: raw.Stamp}, nil
	}
	topic, err := DecodeTopic(name, raw.Value)
	if err != nil {
		return Entry[tables.Topic]{}, fmt.Errorf("%w: %w", statelog.ErrMalformed, err)
	}
	return Entry[tables.Topic]{&topic, raw.Stamp}, nil
}

// state is a catalogue for its reader. A record replaces its entry, so applying some again leads to the same table.
type state struct{ *Catalog }

// Restore keeps the table, or takes one that was adopted. All records are applied again unless the log has the last one
// of that table.
func (c state) Restore(ctx context.Context) (from int64) {
	c.mu.Lock()
	if c.adopted != nil {
		c.install(c.adopted)
		c.adopted, c.isOfBroker = nil, false
	}
	last := c.at.Last
	c.mu.Unlock()
	if c.reader.Has(ctx, last) {
		return last.Physical + 1
	}
	return 0
}

// Apply replaces the entry of a record. After a skipped record the mark stays before that.
func (c state) Apply(v *message.View) error {
	r, changes, err := decodeRecord(v)
	var after Entry[tables.Topic]
	if changes {
		after, err = decodeEntry(r.Name, r.After)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	// The table of a broker can have later changes that have no record.
	if changes && err == nil && (!c.isOfBroker || after.Stamp > c.topics.Entry(r.Name).Stamp) {
		c.put(r.Name, after, v.StoreTimestamp())
	}
	if v.QueueOffset() <= c.at.Next {
		c.at.Next, c.at.Last = v.QueueOffset()+1, statelog.IDOf(v)
	}
	c.at.End = max(c.at.End, v.PhysicalOffset()+int64(v.Size()))
	return err
}

// put replaces an entry. at is the time of the change in ms since 1970.
func (c *Catalog) put(name string, e Entry[tables.Topic], at int64) {
	c.topics.Change(func(all *Entries[tables.Topic]) { all.Put(name, e, max(at, all.version.Timestamp)) })
}

// Settle finds out whether the table lacks records.
func (c state) Settle(ctx context.Context, skippedEnd int64) {
	first, end := c.bounds(ctx)
	if first == allRecords {
		c.reader.Rewind() // so that the next reader tries again
	}
	// A deletion has the entry in a record of its own, which is smaller than twice that entry.
	c.parts.Reserve.SetTopicCost(2 * int64(c.topics.Size().Bytes))
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isOfBroker = false
	if c.at.Next > end { // so that records which expire unread do not count as included
		c.at.Next, c.at.Last = end, statelog.RecordID{}
	}
	if c.at.End == allRecords {
		c.at.End = c.parts.Log.Max()
	}
	c.lacks.Store(first == allRecords || c.at.Next < first || skippedEnd > 0 && c.at.Next < end)
}

// bounds returns the queue offsets of the first confirmed record in the log, and after the last one. If they cannot be
// read, no table has all records.
func (c *Catalog) bounds(ctx context.Context) (first, end int64) {
	first, firstErr := c.parts.States.OffsetAt(ctx, queue, 0)
	end, endErr := c.parts.States.OffsetAt(ctx, queue, math.MaxInt64)
	if firstErr != nil || endErr != nil {
		return allRecords, allRecords
	}
	return first, end
}

// acceptLack makes the table count as complete, because an operator has decided so.
func (c *Catalog) acceptLack() {
	_, end := c.bounds(c.ctx)
	c.mu.Lock()
	c.at.Next, c.at.Last = end, statelog.RecordID{}
	for v, err := range c.parts.States.Confirmed(c.ctx, queue, end-1) { // or the next start meets a corrupt one again
		if err == nil && v.QueueOffset() == end-1 {
			c.at.Last = statelog.IDOf(v)
		}
	}
	c.lacks.Store(false)
	c.mu.Unlock()
	c.logger.Warn("the table of topics is accepted although it may lack changes")
	_ = c.save(c.ctx) // a later check tries again
	c.publish()
}

// Undo takes back the changes from a physical offset on. The file has the result before the records are removed, so a
// crash cannot leave a change without its record.
func (c state) Undo(ctx context.Context, off int64) error {
	if !c.isUsed() {
		return nil
	}
	if err := c.takeBack(ctx, off); err != nil {
		return fmt.Errorf("take back the changes of topics from %d on: %w", off, err)
	}
	return nil
}

func (c *Catalog) takeBack(ctx context.Context, off int64) error {
	states := c.parts.States
	if err := c.store.Dispatch(ctx); err != nil {
		return err
	}
	first, err := states.OffsetAt(ctx, queue, off)
	if err != nil {
		return err
	}
	var kept statelog.RecordID
	before, isIncomplete := map[string]Entry[tables.Topic]{}, false
	for v, err := range states.Written(ctx, queue, max(first-1, 0)) {
		switch {
		case statelog.IsGap(err):
			isIncomplete = true
		case err != nil:
			return err
		case v.QueueOffset() == first-1:
			kept = statelog.IDOf(v)
		case v.PhysicalOffset() >= off:
			r, changes, _ := decodeRecord(v) // the reader reports a malformed one
			if _, isKnown := before[r.Name]; changes && !isKnown {
				if e, err := decodeEntry(r.Name, r.Before); err == nil {
					before[r.Name] = e
				}
			}
		}
	}
	c.mu.Lock()
	hasAbandoned := c.at.End > off
	if hasAbandoned {
		for name, e := range before {
			c.put(name, e, 0)
		}
		if c.at.End = off; c.at.Next > first {
			c.at.Next, c.at.Last = first, kept
		}
		if isIncomplete { // the master has to send its table
			c.at.Next, c.at.Last = -1, statelog.RecordID{}
		}
	}
	c.mu.Unlock()
	if hasAbandoned && len(before) > 0 {
		c.logger.Warn("changes of topics in an abandoned epoch are taken back", "topics", len(before), "from", off)
	}
	return c.saveIf(ctx, func(saved, _ mark) bool { return saved.End > off })
}

// Snapshot replaces the file and the document if they lack a record of the oldest segment.
func (c state) Snapshot(statelog.Mark) func(context.Context) error {
	if !c.isUsed() {
		return nil
	}
	return func(ctx context.Context) error {
		leaving, err := c.parts.States.OffsetAt(ctx, queue, c.parts.Log.Min()+c.parts.Log.SegmentSize())
		if err != nil {
			return err
		}
		if leaving > c.published.Load() {
			c.publish()
		}
		if c.savedNext() < leaving {
			return c.save(ctx)
		}
		_ = c.saveIfDue(ctx) // for the archive; the log has the changes
		return nil
	}
}

// Share is called before another node copies the log without its older records.
func (c state) Share() {
	if _, end := c.bounds(c.ctx); end > c.published.Load() {
		c.publish()
	}
}
