package keyindex

import "math"

// The entries of a chain have descending numbers. So a block is read that ends with the wanted entry: 4 KiB
// if the entry is far from the previous one, and up to 256 KiB while entries are close to each other. A
// scattered chain then costs one page for each entry, and a chain of a million equal keys a hundred reads.
const (
	minBlock = 4 << 10
	maxBlock = 256 << 10
)

// block is a part of a file in memory.
type block struct {
	buf  []byte
	from int64 // position in the file
	size int64 // of the last read
}

// entry returns an entry of the file, and reads a block if it is not in the current one.
func (b *block) entry(f *file, n int32) (Entry, error) {
	at := f.Layout.EntryAt(n)
	if at < b.from || at+entrySize > b.from+int64(len(b.buf)) {
		if at < b.from && at >= b.from-b.size {
			b.size = min(2*b.size, maxBlock)
		} else {
			b.size = minBlock
		}
		to := at + entrySize
		// Whole pages below the entry, and the one in which it begins.
		from := max(min((to-b.size+minBlock-1)&^(minBlock-1), at&^(minBlock-1)), f.Layout.EntryAt(1))
		if int64(cap(b.buf)) < to-from {
			b.buf = make([]byte, b.size+minBlock)
		}
		b.buf, b.from = b.buf[:to-from], from
		if err := f.read(b.buf, from); err != nil {
			b.buf = b.buf[:0]
			return Entry{}, err
		}
	}
	return ParseEntry(b.buf[at-b.from:]), nil
}

// chain iterates over the entries of one slot, the newest first. Each step checks that numbers decrease, that
// offsets do not increase, and that the hash belongs to the slot. So the iteration ends, whatever the file
// contains.
type chain struct {
	file   *file
	block  *block
	slot   int32
	number int32 // of the next entry; 0 at the end
	offset int64 // physical offset of the previous entry
}

// newChain returns the chain of a slot, which reads into the memory of b. The slot can be ahead of the header, because
// writers store entries first, then slots, then the header. The chain then begins at the newest entry that the header
// counts.
func newChain(f *file, slot int32, b *block) (*chain, error) {
	b.buf = b.buf[:0]
	newest, err := f.slot(slot)
	if err != nil {
		return nil, err
	}
	c := &chain{file: f, block: b, slot: slot, number: newest, offset: math.MaxInt64}
	for c.number > f.Header.Keys() && c.number < f.Layout.Entries {
		e, err := c.block.entry(f, c.number)
		if err != nil {
			return nil, err
		}
		if e.Hash < 0 || e.Hash%f.Layout.Slots != slot || e.Prev < 0 || e.Prev >= c.number || e.Offset < f.Header.EndOffset {
			break
		}
		c.number = e.Prev
	}
	if c.number < 0 || c.number > f.Header.Keys() {
		return nil, f.corruption(f.Layout.SlotAt(slot), ErrSlot, "it holds %d of %d entries", newest, f.Header.Keys())
	}
	return c, nil
}

// next returns the next entry and its number, which is 0 at the end of the chain.
func (c *chain) next() (n int32, e Entry, err error) {
	f, n := c.file, c.number
	if n == 0 {
		return 0, e, nil
	}
	if e, err = c.block.entry(f, n); err != nil {
		return 0, e, err
	}
	at := f.Layout.EntryAt(n)
	switch {
	case e.Hash < 0 || e.Hash%f.Layout.Slots != c.slot:
		err = f.corruption(at, ErrChain, "entry %d with hash %d in the chain of slot %d", n, e.Hash, c.slot)
	case e.Prev < 0 || e.Prev >= n:
		err = f.corruption(at+16, ErrChain, "entry %d links to %d", n, e.Prev)
	case e.Offset < f.Header.BeginOffset || e.Offset > c.offset || e.Offset > f.Header.EndOffset && n < f.Header.Keys():
		err = f.corruption(at+4, ErrPlace, "entry %d names %d; the file has records from %d to %d", n, e.Offset, f.Header.BeginOffset, f.Header.EndOffset)
	case e.Seconds < 0:
		err = f.corruption(at+12, ErrTime, "entry %d has %d s", n, e.Seconds)
	}
	c.number, c.offset = e.Prev, e.Offset
	return n, e, err
}
