package tombstone

import (
	"cmp"
	"iter"
	"maps"
	"math"
	"slices"

	"github.com/warmlog/warmlog/consumequeue"
)

// positions contains, by queue, the physical offset below which its records are deleted.
type positions map[consumequeue.Named]int64

// absent is the position in a change that removes a tombstone.
const absent = -1

func queueOf(d consumequeue.Deletion) consumequeue.Named {
	return consumequeue.Named{Topic: d.Topic, ID: d.QueueID}
}

// positionsOf returns the positions of some lists. A later one replaces an earlier one of its queue.
func positionsOf(lists ...[]consumequeue.Deletion) positions {
	p := positions{}
	for _, list := range lists {
		for _, one := range list {
			p[queueOf(one)] = one.Position
		}
	}
	return p
}

// sortedDeletions returns tombstones by position.
func sortedDeletions(all iter.Seq2[consumequeue.Named, int64]) []consumequeue.Deletion {
	list := []consumequeue.Deletion{}
	for q, pos := range all {
		list = append(list, consumequeue.Deletion{Topic: q.Topic, QueueID: q.ID, Position: pos})
	}
	slices.SortFunc(list, func(a, b consumequeue.Deletion) int {
		if a.Position != b.Position {
			return cmp.Compare(a.Position, b.Position)
		}
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.QueueID, b.QueueID))
	})
	return list
}

// Set is the tombstones of a store at one time. It is immutable, and nil is empty.
//
// A change copies only the recent changes, and shares the rest with the previous set. The two parts are merged after
// about √n changes, so that a change among n tombstones copies about √n of them.
type Set struct {
	base   *positions
	recent positions // replace those of base; may be absent
	lowest int64     // no position is lower
}

func emptySet() *Set {
	return &Set{base: &positions{}, recent: positions{}, lowest: math.MaxInt64}
}

func (s *Set) lookup(name consumequeue.Named) (pos int64, ok bool) {
	if s == nil {
		return 0, false
	}
	if pos, ok = s.recent[name]; !ok {
		pos, ok = (*s.base)[name]
	}
	return max(pos, 0), ok && pos != absent
}

// Below returns the position of a queue's tombstone, or 0.
func (s *Set) Below(topic string, id int32) int64 {
	pos, _ := s.lookup(consumequeue.Named{Topic: topic, ID: id})
	return pos
}

func (s *Set) isEmpty() bool { return s == nil || len(*s.base)+len(s.recent) == 0 }

// all yields the tombstones in any order.
func (s *Set) all(yield func(consumequeue.Named, int64) bool) {
	if s == nil {
		return
	}
	for name, pos := range s.recent {
		if pos != absent && !yield(name, pos) {
			return
		}
	}
	for name, pos := range *s.base {
		if _, isReplaced := s.recent[name]; !isReplaced && !yield(name, pos) {
			return
		}
	}
}

// Since returns the tombstones that an earlier set lacks, or has at another position. They are sorted by position.
func (s *Set) Since(earlier *Set) []consumequeue.Deletion {
	candidates := s.all
	if s != nil && earlier != nil && s.base == earlier.base {
		candidates = maps.All(s.recent)
	}
	return sortedDeletions(func(yield func(consumequeue.Named, int64) bool) {
		for name, pos := range candidates {
			if was, ok := earlier.lookup(name); pos != absent && (!ok || was != pos) && !yield(name, pos) {
				return
			}
		}
	})
}

// with returns the set after some changes.
func (s *Set) with(changes positions) *Set {
	next := emptySet()
	if s != nil {
		next.base, next.recent, next.lowest = s.base, maps.Clone(s.recent), s.lowest
	}
	for name, pos := range changes {
		if next.recent[name] = pos; pos != absent {
			next.lowest = min(next.lowest, pos)
		}
	}
	return next
}

// settled returns an equal set, with its parts merged if that is due.
func (s *Set) settled() *Set {
	if s == nil || len(s.recent)*len(s.recent) <= len(*s.base) {
		return s
	}
	return s.merged()
}

// merged returns an equal set without recent changes, and with the exact lowest position.
func (s *Set) merged() *Set {
	base := maps.Clone(*s.base)
	for name, pos := range s.recent {
		if base[name] = pos; pos == absent {
			delete(base, name)
		}
	}
	if len(base) < len(*s.base) { // a map keeps the memory of deleted entries, and so does its clone
		base = maps.Collect(maps.All(base))
	}
	next := &Set{base: &base, recent: positions{}, lowest: math.MaxInt64}
	for _, pos := range base {
		next.lowest = min(next.lowest, pos)
	}
	return next
}

// moved returns the changes that give another position, or absent, to the tombstones that match.
func (s *Set) moved(matches func(pos int64) bool, to int64) positions {
	changes := positions{}
	for name, pos := range s.all {
		if matches(pos) {
			changes[name] = to
		}
	}
	return changes
}
