package tables

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/base/fastjson"
)

// Configs is a table of topics or groups by name. Its methods replace the maps and do not change them, so a copy of the
// struct stays as it is.
//
// Brokers with the same messages exchange their tables in both directions, and the newer stamp of an entry wins. So a
// table that is older than the others, or was lost, removes no entry from them, and no deletion is undone.
type Configs[V any] struct {
	Version DataVersion
	Table   map[string]V

	// Stamps has the time of the last change of each entry, in ms since 1970. A name that is not in Table was deleted at
	// that time. RocketMQ ignores this member, and writes its files without it. Then all entries have the time of Version.
	Stamps map[string]int64
}

const stampsMember = "warmlogStamps"

// Set adds or replaces an entry, or deletes it if value is nil.
func (c *Configs[V]) Set(name string, value *V) {
	c.change()
	c.put(name, value, max(time.Now().UnixMilli(), c.Stamps[name]+1))
	c.forget()
}

// Restore adds an entry that was lost. It has no stamp, so that the entry or deletion of any other broker replaces it. For
// the same reason, the time of the last change stays as it is.
func (c *Configs[V]) Restore(name string, value V) {
	last := c.Version.Timestamp
	c.change()
	c.Version.Timestamp = last
	c.put(name, &value, 0)
}

// Deleted reports whether an entry was deleted.
func (c *Configs[V]) Deleted(name string) bool {
	_, exists := c.Table[name]
	return !exists && c.Stamps[name] > 0
}

// Merge takes over the newer entries and deletions of another table. It reports whether this table has changed, and
// whether it has newer ones than the other table.
func (c *Configs[V]) Merge(from Configs[V]) (changed, newer bool) {
	own := *c
	own.stamp()
	from.stamp()
	for name := range names(own, from) {
		_, here := own.Table[name]
		value, there := from.Table[name]
		order := cmp.Compare(from.Stamps[name], own.Stamps[name])
		if order == 0 && here != there { // an entry wins over a deletion
			order = map[bool]int{true: 1, false: -1}[there]
		}
		newer = newer || order < 0
		if order <= 0 {
			continue
		}
		if !changed {
			c.change()
			changed = true
		}
		if there {
			c.put(name, &value, from.Stamps[name])
		} else {
			c.put(name, nil, from.Stamps[name])
		}
	}
	if changed {
		c.forget()
	}
	return changed, newer
}

// Follow takes over the table of a RocketMQ master, which has no stamps. An entry that the master lacks was deleted there,
// unless its table is older than this one: then it is a copy, or was lost, and Follow only adds entries.
func (c *Configs[V]) Follow(master Configs[V]) (changed bool) {
	switch {
	case master.Version == c.Version:
		return false
	case master.Version.Counter < c.Version.Counter:
		changed, _ = c.Merge(master)
		return changed
	}
	*c = master
	return true
}

// names returns the names of all entries and deletions in two tables.
func names[V any](a, b Configs[V]) map[string]bool {
	all := make(map[string]bool, len(a.Stamps))
	for _, c := range []Configs[V]{a, b} {
		for name := range c.Table {
			all[name] = true
		}
		for name := range c.Stamps {
			all[name] = true
		}
	}
	return all
}

// change begins a new version of the table, with its own maps.
func (c *Configs[V]) change() {
	if c.Stamps != nil {
		c.Stamps = maps.Clone(c.Stamps)
	} else {
		c.stamp()
	}
	if c.Table = maps.Clone(c.Table); c.Table == nil {
		c.Table = map[string]V{}
	}
	c.Version = c.Version.Next()
}

// Next returns the version of a table that changes now.
func (v DataVersion) Next() DataVersion {
	v.Counter++
	v.Timestamp = time.Now().UnixMilli()
	return v
}

// stamp gives the entries of a table without stamps the time of its version.
func (c *Configs[V]) stamp() {
	if c.Stamps != nil {
		return
	}
	c.Stamps = make(map[string]int64, len(c.Table))
	for name := range c.Table {
		c.Stamps[name] = max(c.Version.Timestamp, 0)
	}
}

func (c *Configs[V]) put(name string, value *V, stamp int64) {
	c.Stamps[name] = stamp
	if value != nil {
		c.Table[name] = *value
	} else {
		delete(c.Table, name)
	}
}

// forget removes the oldest deletions if there are too many. Brokers that exchange their tables remove the same ones.
func (c *Configs[V]) forget() {
	if len(c.Stamps)-len(c.Table) < maxDeleted*5/4 {
		return
	}
	var deletions []int64
	for name, stamp := range c.Stamps {
		if _, exists := c.Table[name]; !exists {
			deletions = append(deletions, stamp)
		}
	}
	slices.Sort(deletions)
	oldest := deletions[len(deletions)-maxDeleted]
	maps.DeleteFunc(c.Stamps, func(name string, stamp int64) bool { return c.Deleted(name) && stamp < oldest })
}

func (c *cursor) stamps(to *map[string]int64) error {
	return table(c, to, func(string, int) (stamp int64, err error) {
		err = c.int64(&stamp, 0)
		return stamp, err
	})
}

func (t *text) stamps(stamps map[string]int64) {
	if stamps != nil {
		t.object(stampsMember, func() { fastjson.Sorted(stamps, t.integer) })
	}
}
