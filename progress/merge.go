package progress

import (
	"encoding/json"
)

// extension is the member that this package adds to consumerOffset.json. RocketMQ ignores it.
type extension struct {
	Positions map[Key]map[int32]details `json:"positions"`
	Deleted   map[Key]int64             `json:"deleted,omitempty"`
	RocketMQ  reported                  `json:"rocketmq,omitzero"`
}

// details are the epoch and the stamp of a position, and 1 if a running consumer must return to it.
type details [3]int64

const (
	extensionName = "warmlogPositions"
	oldExtension  = "warmlogLives" // of earlier versions; its offsets are read like those of RocketMQ
)

// splitExtension separates the extension from the other members.
func splitExtension(rest Members) (x extension, others Members) {
	var all map[string]json.RawMessage
	if json.Unmarshal(rest, &all) != nil || all[extensionName] == nil && all[oldExtension] == nil {
		return x, rest
	}
	if json.Unmarshal(all[extensionName], &x) != nil {
		x = extension{} // like a file of RocketMQ
	}
	delete(all, extensionName)
	delete(all, oldExtension)
	if len(all) == 0 {
		return x, nil
	}
	others, _ = json.Marshal(all) // cannot fail: it was decoded from JSON
	return x, others
}

// Offsets returns the table as the content of a file, for [File.Save] and [Consumers.Merge].
func (c *Consumers) Offsets() *Offsets {
	c.mu.Lock()
	defer c.mu.Unlock()
	o := &Offsets{Version: c.version, Table: map[Key]map[int32]int64{}}
	o.Version.Counter += c.changes
	o.Version.Timestamp = max(c.changed, o.Version.Timestamp) // constant until the next change
	x := extension{map[Key]map[int32]details{}, map[Key]int64{}, c.rocketmq}
	for k, stamp := range c.deleted {
		x.Deleted[k.key()] = stamp
	}
	for k, queues := range c.groups {
		offsets, all := make(map[int32]int64, len(queues)), make(map[int32]details, len(queues))
		for queue, p := range queues {
			offsets[queue], all[queue] = p.offset, details{p.epoch, p.stamp}
			if p.limit == reset {
				all[queue] = details{p.epoch, p.stamp, 1}
			}
		}
		o.Table[k.key()], x.Positions[k.key()] = offsets, all
	}
	all := map[string]json.RawMessage{}
	if c.rest != nil {
		_ = json.Unmarshal(c.rest, &all) // cannot fail: it was decoded from JSON
	}
	all[extensionName], _ = json.Marshal(x) // cannot fail: integers
	o.Rest, _ = json.Marshal(all)
	return o
}

// Merge merges the table of another broker. If that is a RocketMQ slave, its higher positions count. moved has the
// groups whose running consumers must return to another position: see [Consumers.Resume].
func (c *Consumers) Merge(from *Offsets) (moved []string) {
	x, _ := splitExtension(from.Rest)
	c.mu.Lock()
	defer c.mu.Unlock()
	if x.Positions == nil {
		c.mergeRocketMQLocked(from, nil)
		return nil
	}
	groups := map[string]bool{}
	c.mergeLocked(from, &x, groups)
	for group := range groups {
		moved = append(moved, group)
	}
	return moved
}

func (c *Consumers) mergeLocked(from *Offsets, x *extension, moved map[string]bool) {
	for key, stamp := range x.Deleted {
		if k := consumerOf(key); stamp > c.deleted[k] {
			c.deleteLocked(k, stamp)
		}
	}
	c.limitDeletedLocked()
	for key, queues := range from.Table {
		k := consumerOf(key)
		deleted := c.deletedLocked(k)
		for queue, offset := range queues {
			d, ok := x.Positions[key][queue]
			if !ok {
				d[0] = unknownEpoch
			}
			p := position{offset, d[0], d[1], unlimited}
			if d[2] != 0 {
				p.limit = reset
			}
			if queue < 0 || offset < 0 || p.stamp < deleted {
				continue
			}
			if old, exists := c.groups[k][queue]; exists && old.equal(p) {
				continue // most are: do not look for the ends of their epochs
			}
			old, exists := c.getLocked(k, queue)
			next := c.limited(k, queue, p)
			if exists {
				next = old.merge(next, c.epoch)
			}
			if exists && next == old {
				continue
			}
			c.setLocked(k, queue, next)
			if next.limit == reset && moved != nil {
				moved[k.group] = true
			}
		}
	}
}

// equal reports whether two positions are the same in a file.
func (p position) equal(other position) bool {
	return p.offset == other.offset && p.epoch == other.epoch && p.stamp == other.stamp && (p.limit == reset) == (other.limit == reset)
}

// merge returns the state that follows from two positions of a group. Those of epochs up to the current one are within
// the ends of their epochs. Of a later epoch this broker does not know yet where it began.
func (p position) merge(other position, current int64) position {
	switch {
	case p.stamp > other.stamp:
		return p
	case p.stamp < other.stamp:
		return other
	case p.epoch != other.epoch && max(p.epoch, other.epoch) > current:
		if p.offset > other.offset || p.offset == other.offset && p.epoch > other.epoch {
			return p
		}
		return other
	}
	return position{max(p.offset, other.offset), max(p.epoch, other.epoch), p.stamp, max(p.limit, other.limit)}
}
