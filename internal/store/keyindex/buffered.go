package keyindex

import (
	"errors"
	"fmt"
	"slices"
	"sort"

	"github.com/warmlog/warmlog/message"
)

// maxBuffered is the number of keys from which on they should be written. They take 18 MiB with their batch. Each write
// of that many keys reads and writes the whole slot table.
const maxBuffered = 512 << 10

// maxHeld is the number of keys at which a [Buffer] accepts no more records. They take 48 MiB.
const maxHeld = 4 * maxBuffered

// pending is a key that is not written yet.
type pending struct {
	offset, store int64
	hash          int32
}

// Buffer collects the keys of records in memory, and never touches a file. It is not safe for concurrent use.
type Buffer struct {
	keys   []pending
	last   int64   // physical offset of the newest record that was added or is in the index
	lookup *lookup // not nil if searches may read keys: see Lend
	hashes []int32 // reused for each record
	// seen are the newest records that were added without a gap, and whose keys are all in the buffer.
	seen Range
}

// NewBuffer returns a buffer for the records from a physical offset on.
func NewBuffer(from int64) Buffer { return Buffer{last: from - 1} }

// Add adds the keys of a record, unless it has got them before. Records are added in ascending order. Add returns false
// if the buffer has no room.
func (b *Buffer) Add(v *message.View) bool {
	at := v.PhysicalOffset()
	if at <= b.last {
		return true
	}
	if len(b.keys) >= maxHeld {
		return false
	}
	b.hashes = KeyHashes(b.hashes[:0], v, false)
	stored := v.StoreTimestamp()
	for _, h := range b.hashes {
		b.keys = append(b.keys, pending{offset: at, store: stored, hash: h})
	}
	if at != b.seen.To {
		b.seen.From = at
	}
	b.last, b.seen.To = at, at+int64(v.Size())
	return true
}

// End returns the physical offset at which the next record follows the last one without a gap.
func (b *Buffer) End() int64 { return b.seen.To }

// Pass declares that no record begins between End and a higher physical offset.
func (b *Buffer) Pass(to int64) { b.seen.To = to }

// Keyless returns the range without keys that precedes the buffered ones. It may be empty.
func (b *Buffer) Keyless() Range { return b.Peek().keylessBefore(0) }

// Len returns the number of keys.
func (b *Buffer) Len() int { return len(b.keys) }

// IsDue reports whether the buffer has enough keys for a write.
func (b *Buffer) IsDue() bool { return len(b.keys) >= maxBuffered }

// Buffered are the keys that a [Buffer] had at one moment. They may be read while it gets more. The zero value has
// none.
type Buffered struct {
	keys   []pending
	seen   Range   // see Buffer
	lookup *lookup // shared by all searches until the buffer loses keys
}

// Peek returns the keys for a write. They are valid until the next Drop.
func (b *Buffer) Peek() Buffered { return Buffered{b.keys, b.seen, b.lookup} }

// Lend returns the keys for a search. They never change.
func (b *Buffer) Lend() Buffered {
	if b.lookup == nil {
		b.lookup = new(lookup)
	}
	return b.Peek()
}

// Drop removes the oldest n keys, after they were written.
func (b *Buffer) Drop(n int) {
	if n > 0 {
		b.seen.From = max(b.seen.From, b.keys[n-1].offset+1)
		b.keep(n, len(b.keys))
	}
}

// truncate forgets the records at or above a physical offset.
func (b *Buffer) truncate(end int64) {
	b.keep(0, sort.Search(len(b.keys), func(i int) bool { return b.keys[i].offset >= end }))
	b.seen = Range{min(b.seen.From, end), min(b.seen.To, end)}
}

// keep keeps only a part of the keys. A buffer that has grown while writes were slow gives that memory back.
func (b *Buffer) keep(from, to int) {
	if b.lookup != nil || len(b.keys) >= maxHeld {
		b.keys, b.lookup = slices.Clone(b.keys[from:to]), nil
		return
	}
	b.keys = b.keys[:copy(b.keys, b.keys[from:to])]
}

// keylessBefore returns the range without keys that ends at the record of key i, or else after the last record. It may
// be empty.
func (b Buffered) keylessBefore(i int) Range {
	r := b.seen
	if i > 0 {
		r.From = max(r.From, b.keys[i-1].offset+1)
	}
	if i < len(b.keys) {
		r.To = b.keys[i].offset
	}
	return r
}

// covered returns the part of the log whose keys are all buffered. It includes corrupt bytes between two keys, as the
// range of a file does.
func (b Buffered) covered() Range {
	if len(b.keys) == 0 {
		return b.seen
	}
	return Range{min(b.seen.From, b.keys[0].offset+1), b.seen.To}
}

// buffered adds the results among the buffered keys, the newest first.
func (s *search) buffered() error {
	keys := s.q.Buffered.keys
	read := int64(-1) // physical offset of the record that was read last, which can have the key twice
	for n, prev := s.q.Buffered.lookup.chain(keys, s.hash); n > 0 && len(s.found) <= s.q.Max; n = prev[n-1] {
		k := &keys[n-1]
		if k.hash != s.hash || k.offset == read || k.offset >= s.q.LogEnd || k.store < s.q.From || k.store > s.q.To {
			continue
		}
		if k.offset < s.q.LogMin {
			break
		}
		if s.budget -= recordCost; s.budget <= 0 {
			s.from = k.offset + 1
			break
		}
		if err := s.ctx.Err(); err != nil {
			return err
		}
		read = k.offset
		switch v, err := s.records.Record(k.offset); {
		case errors.Is(err, ErrGone), isNoRecord(err): // a scan would skip it, too
		case err != nil:
			return fmt.Errorf("keyindex: record at %d: %w", k.offset, err)
		case s.q.Matches(&v):
			s.found = append(s.found, k.offset)
		}
	}
	return nil
}
