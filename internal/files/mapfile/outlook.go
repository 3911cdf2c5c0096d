package mapfile

const (
	// outlook is the number of bytes that [File.MostlyResident] examines.
	outlook = 2 << 20
	// blockSize is the unit in which absent pages are counted. The counts are cached, because each pull of a backlog
	// needs them.
	blockSize = 256 << 10
)

// MostlyResident reports whether three quarters of the 2 MiB from an offset on are resident, as far as they lie below
// end. It counts whole blocks, and at least the size of one. asked is set if that took system calls.
func (m *File) MostlyResident(off, end int64) (mostly, asked bool) {
	if !m.known(off, end-off) {
		return false, false
	}
	from := max(min(off, end-blockSize), 0) &^ (blockSize - 1)
	to := min(from+outlook, end)
	allowed := countPages(from, to) / 4
	for at := from; at < to && allowed >= 0; at += blockSize {
		absent, counted := m.absentPages(at, min(at+blockSize, to))
		allowed -= absent
		asked = asked || counted
	}
	return allowed >= 0, asked
}

// absentPages returns the number of absent pages from the beginning of a block to an offset in it. During a drop-behind
// read, the count from before applies.
func (m *File) absentPages(from, to int64) (absent int64, asked bool) {
	r := &m.residency
	now, pages := r.watch.step.Load(), countPages(from, to)
	block := &r.blocks.of(m, blockSize)[from/blockSize]
	s := stamp(block.Load())
	switch whole := to-from == blockSize; {
	case m.allStamped(from, to, 0, now, maxAbsentAge):
		s = newStamp(now, 0)
	case s.age(now) > maxAbsentAge || !whole: // the last block may have grown
		asked = true
		if c, stays := m.resident(from, to-from); stays {
			s = newStamp(now, uint32(c.Resident))
		}
	}
	if block.Load() != uint64(s) { // a store would take the cache line from other readers each time
		block.Store(uint64(s))
	}
	return max(pages-int64(s.value()), 0), asked
}

// wereAbsent reports whether the blocks of a range had no resident page before the drop-behind reads of the moment. The
// pages that are resident now then belong to those reads. In a partly resident block, the counts cannot tell.
func (m *File) wereAbsent(off, n int64) bool {
	for at := off &^ (blockSize - 1); at < off+n; at += blockSize {
		to := min(at+blockSize, m.size)
		if absent, _ := m.absentPages(at, to); absent < countPages(at, to) {
			return false
		}
	}
	return true
}

// countBlocks counts the pages of the blocks of a range, before a drop-behind read adds its own.
func (m *File) countBlocks(off, n int64) {
	for at := off &^ (blockSize - 1); at < min(off+n, m.size); at += blockSize {
		m.absentPages(at, min(at+blockSize, m.size))
	}
}
