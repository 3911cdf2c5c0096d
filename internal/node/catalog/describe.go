package catalog

import (
	"bytes"
	"context"
	"iter"
	"maps"
	"math"
	"slices"

	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/store/trim"
)

// Topic describes a topic: see node.Topic.
type Topic struct {
	Name     string
	Queues   int32
	Metadata []byte
	Limits
	// IsBound is set if producers must stay below Queues, because the user has set that number.
	IsBound bool
}

func (t *Topic) equals(other *Topic) bool {
	hasSameQueues := t.Queues == other.Queues && t.IsBound == other.IsBound
	return hasSameQueues && t.Limits == other.Limits && bytes.Equal(t.Metadata, other.Metadata)
}

// Topic describes a topic. exists is false if it has no entry, and has had no message since its last deletion.
func (c *Catalog) Topic(ctx context.Context, name string) (t Topic, exists bool, _ error) {
	if err := c.catchUp(ctx); err != nil {
		return t, false, err
	}
	var entry *tables.Topic
	if value, ok := c.topics.Get(name); ok {
		entry = &value
	}
	return c.describe(ctx, name, entry)
}

// Table applies the new records, and returns the table. After an error it may be outdated.
func (c *Catalog) Table(ctx context.Context) (*Topics, error) { return c.topics, c.catchUp(ctx) }

// describe combines the entry of a topic, which may be nil, with its queues.
func (c *Catalog) describe(ctx context.Context, name string, entry *tables.Topic) (t Topic, exists bool, _ error) {
	if t.Name = name; trim.IsInternalTopic(name) {
		return t, false, nil
	}
	if entry != nil {
		o, hasOwn := ownOf(entry)
		t.Queues, t.Metadata, t.Limits = queuesOf(entry), o.Metadata, o.Limits
		t.IsBound = hasOwn && o.boundOf(entry) > 0
	}
	for _, id := range slices.Backward(c.parts.Queues.IDs(name)) {
		q, ok := c.parts.Queues.Find(name, id)
		if id < t.Queues {
			break
		} else if !ok {
			continue
		}
		end, err := q.End(ctx) // a truncation leaves empty queues
		if err != nil {
			return t, false, err
		}
		if end > 0 {
			t.Queues = min(id, math.MaxInt32-1) + 1
		}
	}
	return t, t.Queues > 0, nil
}

func queuesOf(entry *tables.Topic) int32 { return max(entry.ReadQueues, entry.WriteQueues, 1) }

// All yields the topics that exist, sorted by name, and the error that ends them.
func (c *Catalog) All(ctx context.Context) iter.Seq2[Topic, error] {
	return func(yield func(Topic, error) bool) {
		if err := c.catchUp(ctx); err != nil {
			yield(Topic{}, err)
			return
		}
		table := c.topics.Snapshot().Table
		names := slices.Collect(maps.Keys(table))
		for q := range c.parts.Queues.Each {
			if _, isListed := table[q.Topic()]; !isListed {
				names = append(names, q.Topic())
			}
		}
		slices.Sort(names)
		for _, name := range slices.Compact(names) {
			var entry *tables.Topic
			if value, ok := table[name]; ok {
				entry = &value
			}
			t, exists, err := c.describe(ctx, name, entry)
			if (exists || err != nil) && !yield(t, err) || err != nil {
				return
			}
		}
	}
}
