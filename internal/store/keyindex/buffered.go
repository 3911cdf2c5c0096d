package keyindex

import (
	"errors"
	"fmt"
	"slices"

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
	b.last = at
	return true
}

// Len returns the number of keys.
func (b *Buffer) Len() int { return len(b.keys) }

// IsDue reports whether the buffer has enough keys for a write.
func (b *Buffer) IsDue() bool { return len(b.keys) >= maxBuffered }

// Buffered are the keys that a [Buffer] had at one moment. They may be read while it gets more. The zero value has
// none.
type Buffered struct {
	keys   []pending
	last   int64   // physical offset of the newest record that was added
	lookup *lookup // shared by all searches until the buffer loses keys
}

// Peek returns the keys for a write. They are valid until the next Drop.
func (b *Buffer) Peek() Buffered { return Buffered{b.keys, b.last, b.lookup} }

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
		b.keep(n, len(b.keys))
	}
}

// keep keeps only a part of the keys.
func (b *Buffer) keep(from, to int) {
	if b.lookup != nil {
		b.keys, b.lookup = slices.Clone(b.keys[from:to]), nil
		return
	}
	b.keys = b.keys[:copy(b.keys, b.keys[from:to])]
}

// covered returns the part of the log whose keys are all buffered. Some keys of the first record may be in a file.
func (b Buffered) covered() Range {
	if len(b.keys) == 0 {
		return Range{}
	}
	return Range{b.keys[0].offset + 1, b.last + 1}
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
