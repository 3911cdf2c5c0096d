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

// details are the epoch, the stamp and the move of a positions.Entry, then its generation and results, and then the two
// offsets of its guard and notes.isNamed. The later groups are left out if they have only zeros. A guard that has ended
// has read up to -1. A former offset that is unknown is negative: -1 less the offset that the group has had at least.
type details []int64

func detailsOf(p placed) details {
	d := details{p.epoch, p.stamp, int64(p.move()), p.generation, p.results, p.guard.read, p.guard.former, 0}
	if d[5] == unlimited {
		d[5] = -1
	}
	if d[6]&unknown != 0 {
		d[6] = -1 - d[6]&^unknown
	}
	switch {
	case p.isNamed:
		d[7] = 1
		return d
	case p.guard != guard{}:
		return d
	case p.generation != 0 || p.results != 0:
		return d[:5]
	}
	return d[:3]
}

// report is what a table, unlike a record, tells about the reads of a group.
type report struct {
	guard   guard
	isNamed bool
}

func (d details) report() report {
	var all [8]int64
	copy(all[:], d)
	if all[5] < 0 {
		all[5] = unlimited
	}
	if all[6] < 0 {
		all[6] = (-1 - all[6]) | unknown
	}
	return report{guard{all[5], all[6]}, all[7] != 0}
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
	c.mu.Lock()
	c.followDeletionsLocked()
	version := c.version
	version.Counter += c.changes
	version.Timestamp = max(c.changed, version.Timestamp) // constant until the next change
	list, rest, reported := c.listLocked(), c.rest, c.rocketmq.clone()
	deleted, former := c.deletionsLocked()
	deletedBy := maps.Clone(c.deletedBy)
	c.mu.Unlock() // pulls and commits do not wait for the encoding

	o := extension{nil, byKey(deleted), reported, byKey(former), source, byKey(deletedBy)}.fileWith(list, rest)
	o.Version = version
	return o
}

// fileWith returns a file with some positions and unknown members, and with the other fields of the extension.
func (x extension) fileWith(list []placed, rest Members) *Offsets {
	o := &Offsets{Table: map[Key]map[int32]int64{}}
	x.Positions = map[Key]map[int32]details{}
	var key Key
	for i, p := range list {
		if i == 0 || p.consumer != list[i-1].consumer {
			key = p.key()
		}
		if o.Table[key] == nil {
			o.Table[key], x.Positions[key] = map[int32]int64{}, map[int32]details{}
		}
		o.Table[key][p.queue], x.Positions[key][p.queue] = p.offset, detailsOf(p)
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
	if len(from.Table)+len(x.Former) > 0 {
		c.mayLackReads.Store(true)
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
			c.changedLocked()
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
				c.mergeLocked(e, new(all[queue].report()), filters.Entries, &moved)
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
// table. r is nil for an entry of the log.
func (c *Consumers) mergeLocked(e positions.Entry, r *report, filter positions.Filter, moved *movedGroups) {
	k, queue := consumerIn(e.Key), e.Queue
	if queue < 0 || e.Offset < 0 || e.Stamp < c.deletedLocked(k) {
		return
	}
	var reported report
	if r != nil {
		reported = *r
	}
	if s := c.groups[k][queue]; s != nil {
		s.isNamed = s.isNamed || reported.isNamed
		if s.includes(positionOf(e)) && s.guard.merge(reported.guard) == s.guard {
			return // most are: do not look for the ends of their epochs
		}
	}
	s, exists := c.findLocked(k, queue)
	sent := e
	if filter != nil {
		var own *positions.Entry
		if exists {
			own = new(s.entry(k, queue))
		}
		var ok bool
		if e, ok = filter(e, own); !ok {
			return
		}
	}
	if e != sent && reported.guard.isActive() {
		reported.guard.read = 0 // the reads may be of messages that this log lacks
	}
	before := *s
	s.isNamed = s.isNamed || reported.isNamed
	c.mergePositionLocked(k, queue, s, exists, positionOf(e), reported.guard)

	if s.isMoved() {
		if !exists || s.position != before.position {
			moved.add(k.group)
		}
	} else if isOfNode := r != nil && !c.isLoading(); isOfNode {
		s.noteProgressSince(&before, exists)
	}
}

// noteProgressSince is called after the table of another node was merged into a slot, which may not have existed.
func (s *slot) noteProgressSince(before *slot, existed bool) {
	if !existed || s.offset > before.offset || s.guard.read > before.guard.read || s.limit > before.limit {
		s.noteElsewhere()
	}
}

// mergePositionLocked merges a position and its guard into a slot of findLocked.
func (c *Consumers) mergePositionLocked(k consumer, queue int32, s *slot, exists bool, sent position, g guard) {
	theirs := c.limited(k, queue, sent)
	if theirs.generation != sent.generation {
		g = guard{}
	}
	if !exists {
		next := c.withinQueueLocked(k, queue, nil, theirs)
		s.guard = c.mergedGuardLocked(s, false, next, theirs, g)
		s.position = next
		c.addLocked(k, queue, s)
		return
	}
	next := s.merge(c.withinQueueLocked(k, queue, s, theirs), c.epoch, c.newGenerationLocked(k, queue))
	g = c.mergedGuardLocked(s, true, next, theirs, g)
	c.setPositionLocked(k, queue, s, next)
	c.setGuardLocked(k, queue, s, g)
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
