package keyvalue

import (
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/tidwall/btree"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/message"
)

// state is what the last change of a key has left.
type state uint8

const (
	absent state = iota
	present
	lost
	// deleted is absent for a key that a hole may concern. Without its slot, that key would count as lost again.
	deleted
)

// slot is the last change of a key. The zero value is an absent key.
type slot struct {
	version  Version
	physical int64 // of the record, which may be a copy
	size     int32 // of that record, in bytes
	state    state
	// callBytes are those of size that name a forwarded call. They count for no limit, and a copy lacks them.
	callBytes uint8
}

// current returns the version that an expected one is compared with.
func (s slot) current() Version {
	if s.state == present || s.state == lost {
		return s.version
	}
	return Absent
}

// update is a record as an index needs it.
type update struct {
	key string // empty for a hole
	tag tag    // of a hole
	slot
}

var states = [...]state{
	kindSet: present, kindDelete: deleted, copyOfValue: present, copyOfDeletion: deleted, copyOfLostKey: lost,
	copyOfHole: lost,
}

// updateAt returns the update of a change whose record has a physical offset.
func (c *change) updateAt(physical int64, v *message.View) update {
	u := update{key: string(c.key), slot: slot{c.versionAt(physical), physical, v.Size(), states[c.kind], 0}}
	if name := v.Property(framing.PropCall); name != nil {
		u.callBytes = uint8(framing.CallBytes + len(name))
	}
	if c.kind == copyOfHole {
		u.tag = tag(binary.BigEndian.Uint32(c.value))
	}
	return u
}

// cursor is a place in the queue of a table.
type cursor struct {
	queue      *consumequeue.Queue // nil: the table has had no record
	generation *generation.Generation
	next       int64 // queue offset
}

// index is the confirmed state of a table.
type index struct {
	keys *btree.Map[string, slot]
	// holes are the corrupt records whose keys are unknown: the newest one for each tag.
	holes map[tag]slot

	cursor
	from int64 // the keep point at which the replay has begun
	end  int64 // physical offset after the last record
	// changes has the version of the last change in each segment, for a [summary]. A corrupt record counts as one.
	changes []Version

	// defects has the queue offsets of the records that the replay has found corrupt, by their physical offsets.
	defects map[int64]int64
	// firstDefect is the physical offset of the first record that the replay has lacked, or math.MaxInt64.
	firstDefect int64
	// isIncomplete is set if the log begins above the keep point. The missing part counts as a hole.
	isIncomplete bool
}

func newIndex() *index {
	return &index{keys: new(btree.Map[string, slot]), firstDefect: math.MaxInt64}
}

// snapshot returns a copy of the keys and holes that later changes leave alone. Both trees share their unchanged nodes.
func (x *index) snapshot() *index {
	return &index{
		keys: x.keys.Copy(), holes: maps.Clone(x.holes), cursor: x.cursor, end: x.end, isIncomplete: x.isIncomplete,
	}
}

// isSettled reports whether the index is certainly that of a whole table. One without records can also be that of a
// slave which has deleted its log to start over.
func (x *index) isSettled() bool { return x.next > 0 && !x.isIncomplete }

// holeOf returns the newest hole that may concern a key, or the zero slot.
func (x *index) holeOf(key string) slot {
	if len(x.holes) == 0 {
		return slot{}
	}
	tagged, untagged := x.holes[tagOf(key)], x.holes[anyTag]
	if tagged.version > untagged.version {
		return tagged
	}
	return untagged
}

// find returns the last change of a key.
func (x *index) find(key string) slot {
	s, _ := x.keys.Get(key)
	return x.withHoles(key, s)
}

// withHoles returns the slot of a key as lost, if a later record may have changed it. It then has the version of that
// record.
func (x *index) withHoles(key string, s slot) slot {
	switch h := x.holeOf(key); {
	case h.state == absent:
	case s.state == absent:
		return h
	case s.physical < h.version.position():
		s.version, s.state = h.version, lost
	}
	return s
}

// settle returns the slot that an update leaves.
func (x *index) settle(u *update) slot {
	if u.state == deleted && x.holeOf(u.key).state == absent {
		u.state = absent
	}
	return u.slot
}

// slots has the slots of keys. Both methods return the former one.
type slots interface {
	Set(key string, s slot) (slot, bool)
	Delete(key string) (slot, bool)
}

// unsorted has the slots of an index that is being built. It returns no former ones.
type unsorted map[string]slot

func (m unsorted) Set(key string, s slot) (slot, bool) {
	m[key] = s
	return slot{}, false
}

func (m unsorted) Delete(key string) (slot, bool) {
	delete(m, key)
	return slot{}, false
}

func (m unsorted) loadInto(tree *btree.Map[string, slot]) {
	all := make([]update, 0, len(m))
	for key, s := range m {
		all = append(all, update{key: key, slot: s})
	}
	slices.SortFunc(all, func(a, b update) int { return strings.Compare(a.key, b.key) })
	for i := range all {
		tree.Load(all[i].key, all[i].slot)
	}
}

// apply applies an update to the index and its keys, and returns the former slot of its key.
func (x *index) apply(keys slots, u *update) (former slot) {
	x.end = max(x.end, u.physical+int64(u.size))
	switch {
	case u.key == "":
		x.addHole(u.tag, u.slot)
	case x.settle(u).state == absent:
		former, _ = keys.Delete(u.key)
	default:
		former, _ = keys.Set(u.key, u.slot)
	}
	return former
}

// noteChanges adds updates to the changes, and forgets those that have left a log.
func (x *index) noteChanges(updates []update, log *commitlog.Log) {
	size := log.SegmentSize()
	for i := range updates {
		switch u, last := &updates[i], len(x.changes)-1; {
		case u.version.position() != u.physical: // a copy
		case last >= 0 && x.changes[last].position()/size == u.physical/size:
			x.changes[last] = u.version
		default:
			x.changes = append(x.changes, u.version)
		}
	}
	for len(x.changes) > 0 && x.changes[0].position() < log.Min() {
		x.changes = x.changes[1:]
	}
}

func (x *index) addHole(t tag, s slot) {
	if x.holes == nil {
		x.holes = map[tag]slot{}
	}
	if s.version >= x.holes[t].version {
		x.holes[t] = s
	}
}

// unnamedHole returns a hole whose key the index may lack altogether, or the zero slot. It reads all keys of a table
// that has holes.
func (x *index) unnamedHole() (newest slot) {
	if len(x.holes) == 0 {
		return slot{}
	}
	unnamed := maps.Clone(x.holes)
	x.keys.Scan(func(key string, _ slot) bool {
		if t := tagOf(key); t != anyTag {
			delete(unnamed, t)
		}
		return len(unnamed) > 0
	})
	for _, h := range unnamed {
		if h.version > newest.version {
			newest = h
		}
	}
	return newest
}
