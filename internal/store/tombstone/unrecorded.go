package tombstone

import (
	"math"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
)

// A tombstone without a record lies where the log of its master ended at the deletion. A master sends it
// to its slaves before the log passes that position. Such a tombstone is on disk before it takes effect, and can lie
// beyond the end of the log. A truncation cannot take it back, and moves it to the new end instead.

// undecided is the position that such a deletion saves first. It stands for the end of the log.
const undecided = math.MaxInt64

func isUndecided(one consumequeue.Deletion) bool { return one.Position == undecided }

// Add saves tombstones without a record. Each replaces the tombstone of its queue.
func (t *Table) Add(list []consumequeue.Deletion) error {
	return t.change(func(*Set) marks {
		changes := marks{}
		for _, one := range list {
			changes[queueOf(one)] = mark{one.Position, one.Position}
		}
		return changes
	})
}

// Truncate moves the tombstones without a record back to the end of a truncated log: new records there are not deleted.
// For the others, see [Table.Abandoned]. The caller blocks appends.
func (t *Table) Truncate(end int64) error {
	return t.changeEach(func(m mark) mark {
		if !m.isRecorded() {
			m.position = min(m.position, end)
		}
		m.unrecorded = min(m.unrecorded, end)
		return m
	})
}

// Limit is Truncate for all tombstones. It is for a log that is about to get other records than those which it lacks,
// such as a snapshot that was taken during a deletion. The deletion then holds without its record.
func (t *Table) Limit(end int64) error { return t.moveBack(end, end) }

// Decide completes a deletion that a crash has interrupted, at the end of the log. Unlike Limit it keeps the tombstones
// that a slave has received in advance.
func (t *Table) Decide(end int64) error { return t.moveBack(undecided-1, end) }

// moveBack gives the tombstones above a position a lower one.
func (t *Table) moveBack(above, to int64) error {
	return t.changeEach(func(m mark) mark {
		if m.position > above {
			return mark{to, to}
		}
		return m
	})
}

// Unrecorded returns, for the queues of some tombstones, the position of the last deletion without a record, or 0.
func (t *Table) Unrecorded(list []consumequeue.Deletion) []consumequeue.Deletion {
	return t.applied.Load().Unrecorded(list)
}

// Unrecorded is [Table.Unrecorded] for a set.
func (s *Set) Unrecorded(list []consumequeue.Deletion) []consumequeue.Deletion {
	var earlier []consumequeue.Deletion
	for _, one := range list {
		m, _ := s.lookup(queueOf(one))
		one.Position = m.unrecorded
		earlier = append(earlier, one)
	}
	return earlier
}
