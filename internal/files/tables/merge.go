package tables

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/warmlog/warmlog/internal/files/positions"
)

// extension is the member that this package adds to consumerOffset.json. RocketMQ ignores it. A stored one can lack
// Former, Source, DeletedBy and the further details.
type extension struct {
	Positions map[Key]map[int32]details `json:"positions"`
	Deleted   map[Key]int64             `json:"deleted,omitempty"`
	RocketMQ  reported                  `json:"rocketmq,omitzero"`
	Former    map[Key]int64             `json:"former,omitempty"`
	Source    *positions.Source         `json:"log,omitempty"`
	// DeletedBy has positions.Deletion.Record for those of Deleted that have one.
	DeletedBy map[Key]int64 `json:"deletedBy,omitempty"`
}

// details are the epoch, the stamp and the move of a positions.Entry, and then its generation and results unless both
// are 0.
type details []int64

func detailsOf(p position) details {
	if p.generation == 0 && p.results == 0 {
		return details{p.epoch, p.stamp, int64(p.move())}
	}
	return details{p.epoch, p.stamp, int64(p.move()), p.generation, p.results}
}

// entry returns the entry with an offset. d is nil for an offset of RocketMQ.
func (d details) entry(k positions.Key, offset int64) positions.Entry {
	all := [5]int64{unknownEpoch}
	copy(all[:], d)
	e := positions.Entry{Key: k, Offset: offset, Epoch: all[0], Stamp: all[1], Generation: all[3], Results: all[4]}
	if all[2] == int64(positions.Replaced) {
		e.Move = positions.Replaced
	} else if all[2] != 0 {
		e.Move = positions.Reset
	}
	return e
}

const (
	extensionName = "warmlogPositions"
	oldExtension  = "warmlogLives" // is dropped: the offsets of such a file are read like those of RocketMQ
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
func (c *Consumers) Offsets() *Offsets { return c.offsets(nil) }

// offsets is Offsets for a table that belongs to a log. source may be nil.
func (c *Consumers) offsets(source *positions.Source) *Offsets {
	o := &Offsets{Table: map[Key]map[int32]int64{}}
	c.mu.Lock()
	c.followDeletionsLocked()
	o.Version = c.version
	o.Version.Counter += c.changes
	o.Version.Timestamp = max(c.changed, o.Version.Timestamp) // constant until the next change
	list, rest, reported := c.listLocked(), c.rest, c.rocketmq.clone()
	deleted, former := c.deletionsLocked()
	deletedBy := maps.Clone(c.deletedBy)
	c.mu.Unlock() // pulls and commits do not wait for the encoding

	x := extension{map[Key]map[int32]details{}, byKey(deleted), reported, byKey(former), source, byKey(deletedBy)}
	var key Key
	for i, p := range list {
		if i == 0 || p.consumer != list[i-1].consumer {
			key = p.key()
			o.Table[key], x.Positions[key] = map[int32]int64{}, map[int32]details{}
		}
		o.Table[key][p.queue], x.Positions[key][p.queue] = p.offset, detailsOf(p.position)
	}
	all := map[string]json.RawMessage{}
	if rest != nil {
		_ = json.Unmarshal(rest, &all) // cannot fail: it was decoded from JSON
	}
	all[extensionName], _ = json.Marshal(x) // cannot fail: integers
	o.Rest, _ = json.Marshal(all)
	return o
}

// Merge merges the table of another broker. If that is a RocketMQ slave, its higher positions count. moved has the
// groups whose running consumers must return to another position: see [Consumers.Resume].
func (c *Consumers) Merge(from *Offsets) (moved []string) {
	return c.MergeFiltered(from, func(*positions.Source) positions.Filters { return positions.Filters{} })
}

// merge takes the lock for each consumer, so that pulls and commits do not wait for a large table.
func (c *Consumers) merge(from *Offsets, x *extension, filters positions.Filters) (moved movedGroups) {
	rejected := map[consumer]int64{} // the stamps of deletions
	followsRejected := func(k consumer, stamp int64) bool {
		ofTopic, ofGroup := rejected[consumer{topic: k.topic}], rejected[consumer{group: k.group}]
		return ofTopic > 0 && stamp >= ofTopic || ofGroup > 0 && stamp >= ofGroup
	}
	c.mu.Lock()
	for key, stamp := range x.Deleted {
		k := consumerOf(key)
		switch d := (positions.Deletion{Topic: k.topic, Group: k.group, Stamp: stamp, Record: x.DeletedBy[key]}); {
		case stamp <= c.deleted[k]:
		case filters.Deletions == nil || filters.Deletions(d):
			c.deleteByLocked(d)
		default:
			rejected[k] = stamp
		}
	}
	for key, stamp := range x.Former {
		if k := consumerOf(key); stamp > c.former[k].stamp && !followsRejected(k, stamp) {
			c.former[k] = former{stamp, c.former[k].pulls}
			c.moves.Add(1)
		}
	}
	c.limitDeletedLocked()
	c.mu.Unlock()
	for key, queues := range from.Table {
		k, all := consumerOf(key), x.Positions[key]
		c.mu.Lock()
		for queue, offset := range queues {
			if e := all[queue].entry(k.in(queue), offset); !followsRejected(k, e.Stamp) {
				c.mergeLocked(e, filters.Entries, &moved)
			}
		}
		c.mu.Unlock()
	}
	return moved
}

// movedGroups are the groups whose running consumers must return to another position.
type movedGroups map[string]struct{}

func (m *movedGroups) add(group string) {
	if *m == nil {
		*m = movedGroups{}
	}
	(*m)[group] = struct{}{}
}

func (m movedGroups) list() []string { return slices.Collect(maps.Keys(m)) }

// mergeLocked merges an entry from a file, another broker or the log. It is the only way in which these enter the
// table.
func (c *Consumers) mergeLocked(e positions.Entry, filter positions.Filter, moved *movedGroups) {
	k, queue := consumerIn(e.Key), e.Queue
	if queue < 0 || e.Offset < 0 || e.Stamp < c.deletedLocked(k) {
		return
	}
	if s := c.groups[k][queue]; s != nil && s.includes(positionOf(e)) {
		return // most are: do not look for the ends of their epochs
	}
	s, sent := c.getLocked(k, queue), e
	if filter != nil {
		var own *positions.Entry
		if s != nil {
			own = new(s.entry(k, queue))
		}
		var ok bool
		if e, ok = filter(e, own); !ok {
			return
		}
	}
	next := c.withinQueueLocked(k, queue, s, c.limited(k, queue, positionOf(e)))
	isChange := true
	if s == nil {
		s = &slot{position: next}
		c.addLocked(k, queue, s)
	} else {
		next = s.merge(next, c.epoch, c.newGenerationLocked(k, queue))
		isChange = next != s.position
		c.moveBackLocked(k, queue, s, next)
	}
	isCut := sent.Offset > s.offset && sent.Stamp == s.stamp && sent.Epoch >= s.epoch
	if s.limit == unlimited {
		s.forget()
	} else if isCut {
		s.had = max(s.had, sent.Offset)
	}
	if isChange && next.isMoved() {
		moved.add(k.group)
	}
}

// withinQueueLocked replaces a position of another broker that lies beyond the end of a master's queue. own may be nil.
//
// A slave accepts any offset, because it may lack the messages. If the master only ignored a wrong one, that would
// count once the queue has grown. So it answers with a later stamp.
func (c *Consumers) withinQueueLocked(k consumer, queue int32, own *slot, p position) position {
	if p.epoch > c.epoch || own != nil && own.stamp > p.stamp {
		return p
	}
	end, isBeyond := c.endBelowLocked(k, queue, p.offset)
	if !isBeyond {
		return p
	}
	stamp := p.stamp + 1
	if own != nil && p.limit != reset {
		p = own.position
	} else {
		p.offset = end
	}
	p.stamp = stamp
	return p
}
