package catalog

import (
	"encoding/json"
	"time"

	"github.com/warmlog/warmlog/internal/files/tables"
)

// Entry is a topic or group with its stamp. Value is nil if it does not exist, and must not be changed.
type Entry[V any] struct {
	Value *V
	Stamp int64
}

// EntryOf returns an entry of a table, also of RocketMQ's.
func EntryOf[V any](c tables.Configs[V], name string) Entry[V] {
	e := Entry[V]{Stamp: StampOf(c, name)}
	if value, exists := c.Table[name]; exists {
		e.Value = &value
	}
	return e
}

// IsDeletion reports whether the entry has existed, and was deleted.
func (e Entry[V]) IsDeletion() bool { return e.Value == nil && e.Stamp > 0 }

// StoreIn writes the entry into the maps of a table, in place.
func (e Entry[V]) StoreIn(c *tables.Configs[V], name string) {
	c.Stamps[name] = e.Stamp
	if e.Value != nil {
		c.Table[name] = *e.Value
		return
	}
	delete(c.Table, name)
	if e.Stamp == 0 {
		delete(c.Stamps, name)
	}
}

// RawEntry is an entry in a record.
type RawEntry struct {
	Value json.RawMessage `json:"value,omitempty"` // as in the file of its table; nil: it does not exist
	Stamp int64           `json:"stamp"`           // see tables.Configs
}

// explicitStep is the minimum by which [NextStamp] grows. An automatic change adds 1.
const explicitStep = 100 // ms

// NextStamp returns the stamp of an explicit change of an entry. It is above those of the automatic changes that other
// brokers make before they know of it.
func NextStamp(last int64) int64 { return max(time.Now().UnixMilli(), last+explicitStep) }

// StampOf returns the stamp of an entry or deletion, also in a table of RocketMQ.
func StampOf[V any](c tables.Configs[V], name string) int64 {
	if _, exists := c.Table[name]; exists && c.Stamps == nil {
		return max(c.Version.Timestamp, 0)
	}
	return c.Stamps[name]
}

// WithEntries returns a copy of a table with some entries replaced.
func WithEntries[V any](
	c tables.Configs[V], entries map[string]*Entry[V], version tables.DataVersion,
) tables.Configs[V] {
	isCopy := false
	for name, e := range entries {
		if !isCopy {
			c.Set(name, e.Value) // copies the maps, and forgets old deletions
			isCopy = true
		}
		e.StoreIn(&c, name)
	}
	c.Version = version
	return c
}
