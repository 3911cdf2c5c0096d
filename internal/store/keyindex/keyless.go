package keyindex

import (
	"cmp"
	"slices"

	"github.com/warmlog/warmlog/message"
)

// Keyless are ranges of the log in which no record with keys begins. They are in ascending order, and neither overlap
// nor touch. No method changes its receiver.
//
// An index file covers the log from its first key to its last one. The files cannot show whether the log around them
// has no keys, or whether a file was lost. So a range counts as keyless only after all its records were read. That is a
// fact about the log, and holds whatever happens to the files.
type Keyless []Range

// With returns the ranges with one more, which may be empty.
func (k Keyless) With(r Range) Keyless {
	if r.From >= r.To {
		return k
	}
	var before, after Keyless
	for _, other := range k {
		switch {
		case other.To < r.From:
			before = append(before, other)
		case other.From > r.To:
			after = append(after, other)
		default:
			r = Range{min(r.From, other.From), max(r.To, other.To)}
		}
	}
	return slices.Concat(before, Keyless{r}, after)
}

// Within returns the parts of the ranges between two physical offsets.
func (k Keyless) Within(from, to int64) (parts Keyless) {
	for _, r := range k {
		if r = (Range{max(r.From, from), min(r.To, to)}); r.From < r.To {
			parts = append(parts, r)
		}
	}
	return parts
}

// Largest returns the n largest ranges.
func (k Keyless) Largest(n int) Keyless {
	if len(k) <= n {
		return k
	}
	k = slices.Clone(k)
	slices.SortStableFunc(k, func(a, b Range) int { return cmp.Compare(b.To-b.From, a.To-a.From) })
	slices.SortFunc(k[:n], inLogOrder)
	return k[:n]
}

func inLogOrder(a, b Range) int { return cmp.Compare(a.From, b.From) }

// Margins finds the keyless ranges at both ends of a part of the log. It receives all that a scan of the part finds.
type Margins struct {
	head, tail Range
	// The following fields are set if the range has a record. One without any is not worth keeping.
	headHasRecord, tailHasRecord bool
}

// NewMargins returns the margins of a part before its scan.
func NewMargins(part Range) *Margins { return &Margins{head: part, tail: part} }

// Record receives the next record of the part.
func (m *Margins) Record(v *message.View) {
	at := v.PhysicalOffset()
	for range v.IndexKeys() {
		m.exclude(Range{at, at + 1})
		return
	}
	m.headHasRecord, m.tailHasRecord = m.headHasRecord || at < m.head.To, true
}

// Corrupt receives corrupt bytes. A repair may turn them into records with keys.
func (m *Margins) Corrupt(r Range) {
	if r.To > m.head.From {
		m.exclude(r)
	}
}

func (m *Margins) exclude(r Range) {
	m.head.To = min(m.head.To, r.From)
	m.tail.From, m.tailHasRecord = max(m.tail.From, r.To), false
}

// Keyless returns the margins after the scan has reached the end of the part.
func (m *Margins) Keyless() (k Keyless) {
	if m.headHasRecord || m.head == m.tail { // or the whole part has no keys
		k = k.With(m.head)
	}
	if m.tailHasRecord {
		k = k.With(m.tail)
	}
	return k
}
