package mapfile

import (
	"github.com/warmlog/warmlog/pagecache"
)

// KeepCold lets cold reads leave their pages in the page cache. It is called after [Cache.SetProber], before a file is
// opened.
func (c *Cache) KeepCold() { c.watch.keep = true }

// ReadCold reads with a system call and leaves no new pages in the page cache. With direct, pages that are not
// resident are read with direct I/O. That is fastest if p and off are aligned to [pagecache.DirectAlign].
func (m *File) ReadCold(p []byte, off int64, direct bool) (int, error) {
	w := m.residency.watch
	if w.dropsBehind() {
		return m.sparse.ReadAt(m.file, p, off, func(p []byte, off int64) (int, error) {
			return m.readCold(p, off, direct)
		})
	}
	if w == nil || w.keep {
		return m.file.ReadAt(p, off)
	}
	return m.readCold(p, off, direct)
}

func (m *File) readCold(p []byte, off int64, direct bool) (int, error) {
	n, prober := int64(len(p)), m.residency.watch.prober()
	if !m.known(off, min(n, m.size-off)) {
		if m.residency.watch.dropsBehind() {
			return prober.ReadDropBehind(m.file, nil, p, off)
		}
		return m.file.ReadAt(p, off)
	}
	// Resident pages need no second descriptor, and stay.
	if m.cached(off, n) {
		if m.nothingToReadAhead(off, off+n, 1) {
			return m.file.ReadAt(p, off)
		}
		if reading, _ := m.coldReads(off, n); !reading {
			return prober.ReadDropBehind(m.file, m.data, p, off)
		}
	}
	if direct {
		if second := m.openDirect(prober); second != nil {
			return prober.ReadDirect(m.file, second, m.data, p, off)
		}
	}
	m.countBlocks(off, n)
	m.countColdRead(off, n, 1)
	defer m.countColdRead(off, n, coldReadEnded-1)
	return prober.ReadDropBehind(m.file, m.data, p, off)
}

// cached reports whether a range is in the page cache. For a backlog the residency cache has the answer, or else the
// first page.
func (m *File) cached(off, n int64) bool {
	w := m.residency.watch
	if m.allStamped(off, off+1, 0, w.step.Load(), maxAbsentAge) {
		return false
	}
	if n > regionSize && !w.prober().Cached(m.file, m.data, off, 1).All() {
		return false
	}
	return w.prober().Cached(m.file, m.data, off, n).All()
}

// Each number in residency.coldReads counts the reads in progress in its low bits, and the completed ones in
// the others.
const coldReadEnded = 1 << 12

// countColdRead adds to the counts of the regions of a range.
func (m *File) countColdRead(off, n int64, by uint32) {
	counts := m.residency.coldReads.of(m, regionSize)
	for i := max(off, 0) >> regionBits; i < min((off+n+regionSize-1)>>regionBits, int64(len(counts))); i++ {
		counts[i].Add(by)
	}
}

// coldReads reports whether a drop-behind read of a range is in progress, and a sum that changes when one begins or
// ends.
func (m *File) coldReads(off, n int64) (reading bool, sum uint32) {
	counts := m.residency.coldReads.Load()
	if counts == nil {
		return false, 0
	}
	for i := off >> regionBits; i < min((off+n+regionSize-1)>>regionBits, int64(len(*counts))); i++ {
		c := (*counts)[i].Load()
		reading = reading || c%coldReadEnded != 0
		sum += c
	}
	return reading, sum
}

// resident asks the kernel about a range. stays is false if a drop-behind read may remove pages that it has counted.
func (m *File) resident(off, n int64) (c pagecache.Count, stays bool) {
	before, sum := m.coldReads(off, n)
	c = m.residency.watch.prober().Cached(m.file, m.data, off, n)
	after, again := m.coldReads(off, n)
	return c, !before && !after && sum == again || c.Resident == 0
}
