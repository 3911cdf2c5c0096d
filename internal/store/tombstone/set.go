package tombstone

import (
	"cmp"
	"iter"
	"maps"
	"math"
	"slices"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
)

// mark is the tombstone of a queue.
type mark struct {
	position int64 // the records below this physical offset are deleted
	// unrecorded is the position of the last deletion that has no record, or 0. The log has the later ones, so the
	// tombstone can be derived from this and the log.
	unrecorded int64
}

// isRecorded reports whether a deletion record ends at the position.
func (m mark) isRecorded() bool { return m.position > m.unrecorded }

// absent is the mark in a change that removes a tombstone.
var absent = mark{-1, -1}

// marks contains the tombstones by queue.
type marks map[consumequeue.Named]mark

func queueOf(d consumequeue.Deletion) consumequeue.Named {
	return consumequeue.Named{Topic: d.Topic, ID: d.QueueID}
}

// sortedDeletions returns tombstones by position.
func sortedDeletions(all iter.Seq2[consumequeue.Named, mark]) []consumequeue.Deletion {
	list := []consumequeue.Deletion{}
	for q, m := range all {
		list = append(list, consumequeue.Deletion{Topic: q.Topic, QueueID: q.ID, Position: m.position})
	}
	slices.SortFunc(list, compareDeletions)
	return list
}

func compareDeletions(a, b consumequeue.Deletion) int {
	if a.Position != b.Position {
		return cmp.Compare(a.Position, b.Position)
	}
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.QueueID, b.QueueID))
}

// Set is the tombstones of a store at one time. It is immutable, and nil is empty.
//
// A change copies only the recent changes, and shares the rest with the previous set. The two parts are merged after
// about √n changes, so that a change among n tombstones copies about √n of them.
type Set struct {
	base   *marks
	recent marks // replace those of base; may be absent
	lowest int64 // no position is lower
}

// None is an empty set that is not nil.
var None = emptySet()

func emptySet() *Set { return &Set{base: &marks{}, recent: marks{}, lowest: math.MaxInt64} }

// lookup returns the zero mark for a queue without a tombstone.
func (s *Set) lookup(name consumequeue.Named) (m mark, ok bool) {
	if s == nil {
		return m, false
	}
	if m, ok = s.recent[name]; !ok {
		m, ok = (*s.base)[name]
	}
	if m == absent {
		return mark{}, false
	}
	return m, ok
}

// Below returns the position of a queue's tombstone, or 0.
func (s *Set) Below(topic string, id int32) int64 {
	m, _ := s.lookup(consumequeue.Named{Topic: topic, ID: id})
	return m.position
}

// IsDeleted reports whether a record at a physical offset belongs to a deleted generation of its queue.
func (s *Set) IsDeleted(topic []byte, id int32, pos int64) bool {
	return !s.isEmpty() && pos < s.Below(string(topic), id)
}

// List returns the tombstones, sorted by position.
func (s *Set) List() []consumequeue.Deletion {
	if s == nil {
		return nil
	}
	return sortedDeletions(s.all)
}

func (s *Set) isEmpty() bool { return s == nil || len(*s.base)+len(s.recent) == 0 }

// all yields the tombstones in any order.
func (s *Set) all(yield func(consumequeue.Named, mark) bool) {
	if s == nil {
		return
	}
	for name, m := range s.recent {
		if m != absent && !yield(name, m) {
			return
		}
	}
	for name, m := range *s.base {
		if _, isReplaced := s.recent[name]; !isReplaced && !yield(name, m) {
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
	return sortedDeletions(func(yield func(consumequeue.Named, mark) bool) {
		for name, m := range candidates {
			was, ok := earlier.lookup(name)
			if isNew := !ok || was.position != m.position; m != absent && isNew && !yield(name, m) {
				return
			}
		}
	})
}

// with returns the set after some changes.
func (s *Set) with(changes marks) *Set {
	if len(changes) == 0 {
		return s
	}
	next := emptySet()
	if s != nil {
		next.base, next.recent, next.lowest = s.base, maps.Clone(s.recent), s.lowest
	}
	for name, m := range changes {
		if next.recent[name] = m; m != absent {
			next.lowest = min(next.lowest, m.position)
		}
	}
	return next
}

// raises returns the changes by which the tombstones of deletion records raise those of the set.
func (s *Set) raises(list []consumequeue.Deletion) marks {
	changes := marks{}
	for _, one := range list {
		switch was, _ := s.lookup(queueOf(one)); {
		case was.position < one.Position:
			changes[queueOf(one)] = mark{one.Position, was.unrecorded}
		case was.unrecorded == one.Position: // it has arrived before its record
			changes[queueOf(one)] = mark{position: one.Position}
		}
	}
	return changes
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
	for name, m := range s.recent {
		if base[name] = m; m == absent {
			delete(base, name)
		}
	}
	if len(base) < len(*s.base) { // a map keeps the memory of deleted entries, and so does its clone
		base = maps.Collect(maps.All(base))
	}
	next := &Set{base: &base, recent: marks{}, lowest: math.MaxInt64}
	for _, m := range base {
		next.lowest = min(next.lowest, m.position)
	}
	return next
}

// changed returns the changes that give each tombstone the result of a function.
func (s *Set) changed(change func(mark) mark) marks {
	changes := marks{}
	for name, m := range s.all {
		if next := change(m); next != m {
			changes[name] = next
		}
	}
	return changes
}
