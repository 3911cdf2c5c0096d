package consumequeue

import (
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/pagecache"
)

const (
	// blockSize is the size of a first read: 1,024 entries, and a multiple of the alignment of direct I/O.
	blockSize = 5 * pagecache.DirectAlign
	// minBlockSize is its size if memory is short: 128 entries, and a multiple of a sector.
	minBlockSize = 5 * pagecache.Sector
	// minBlocks is the number of first reads that should fit into memory: two for each of more than 1,000 queues.
	minBlocks = 2400
	// The reads of a sequential reader grow up to maxBlockSize, or until their records span blockSpan bytes of the log.
	// The reader waits for each one behind its own reads of the log, so they must be rare.
	maxBlockSize = 32 * blockSize
	blockSpan    = 256 << 20
)

// readCold returns bytes of a file that is not resident, starting at an entry. It keeps a copy for the next calls.
// Bytes from limit on may not be written yet.
func (f *files) readCold(one *file, mapped *mapfile.File, from, limit int64) ([]byte, error) {
	copies := f.cache.Copies()
	if _, entries := copies.Get(one.slot, from); entries != nil {
		return entries, nil
	}
	// Consumers that move together need the same block at the same time.
	reading := &one.reading[from/blockSize%int64(len(one.reading))]
	reading.Lock()
	defer reading.Unlock()
	if _, entries := copies.Get(one.slot, from); entries != nil {
		return entries, nil
	}
	start, size := nextBlock(copies, one.slot, from)
	complete := limit == f.per*EntrySize // the file does not change any more
	block, err := copies.Load(one.slot, mapped, start, min(size, limit-start), complete)
	return block[min(from-start, int64(len(block))):], err
}

// nextBlock returns the part of a file to read for a byte. It is larger if the byte lies just after a copy, as for a
// sequential reader. The blocks of all queues that are read together then span the same part of the log, so their total
// size does not depend on their number.
func nextBlock(copies *mapfile.Copies, slot *mapfile.Slot, from int64) (start, size int64) {
	memory := copies.Limit()
	unit := int64(blockSize)
	for unit > max(memory/minBlocks, minBlockSize) {
		unit /= 2
	}
	start = from - from%unit
	previous, last := copies.Get(slot, start-EntrySize)
	if len(last) != EntrySize || len(previous) == 0 || from-start >= minBlockSize {
		return start, unit
	}
	size = int64(len(previous))
	span := max(Decode(last).Offset-Decode(previous).Offset, 1)
	size = min(4*size, size*min(blockSpan, memory)/span, maxBlockSize, memory/4)
	return start, size - size%unit + unit
}

// copied returns the bytes that readCold has kept, starting at the entry of an offset. There may be none.
func (f *files) copied(off int64) []byte {
	one := f.get(off)
	_, entries := f.cache.Copies().Get(one.slot, (off-one.first)*EntrySize)
	return entries
}
