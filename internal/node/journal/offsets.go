package journal

import (
	"cmp"
	"iter"
	"math/bits"
	"slices"
)

// Offsets is an ordered set of queue offsets. It is a bitmap without its empty words, because the pending messages of a
// queue are mostly close to each other. That makes an insertion in the middle, as by a claim, move few bytes.
type Offsets struct {
	words []word // ascending
	count int
}

// word has a bit for each of the 64 offsets from base on.
type word struct {
	base int64
	bits uint64
}

// find returns the position that the word of an offset has or would get, and a word with only that offset.
func (s *Offsets) find(offset int64) (i int, only word, exists bool) {
	only = word{offset &^ 63, 1 << (offset & 63)}
	i, exists = slices.BinarySearchFunc(s.words, only, func(a, b word) int { return cmp.Compare(a.base, b.base) })
	return i, only, exists
}

func (s *Offsets) add(offset int64) {
	s.count++
	if i, only, exists := s.find(offset); exists {
		s.words[i].bits |= only.bits
	} else {
		s.words = slices.Insert(s.words, i, only)
	}
}

func (s *Offsets) remove(offset int64) {
	s.count--
	switch i, only, _ := s.find(offset); {
	case s.words[i] != only:
		s.words[i].bits &^= only.bits
	case i == 0: // the usual case moves nothing
		s.words = s.words[1:]
	default:
		s.words = slices.Delete(s.words, i, i+1)
	}
}

// Len returns the number of offsets.
func (s *Offsets) Len() int { return s.count }

// Bounds returns the lowest and the highest offset.
func (s *Offsets) Bounds() (lowest, highest int64) {
	first, last := s.words[0], s.words[len(s.words)-1]
	return first.base + int64(bits.TrailingZeros64(first.bits)), last.base + int64(bits.Len64(last.bits)) - 1
}

// From yields the offsets from one on, in ascending order. The set must not change during the iteration.
func (s *Offsets) From(from int64) iter.Seq[int64] {
	return func(yield func(int64) bool) {
		start, _, _ := s.find(from)
		for _, w := range s.words[start:] {
			for ; w.bits != 0; w.bits &= w.bits - 1 {
				if offset := w.base + int64(bits.TrailingZeros64(w.bits)); offset >= from && !yield(offset) {
					return
				}
			}
		}
	}
}
