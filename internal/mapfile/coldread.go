package mapfile

import (
	"os"
	"sync/atomic"

	"github.com/warmlog/warmlog/pagecache"
)

// KeepCold lets cold reads leave their pages in the page cache. It is called after [Cache.SetProber], before a file is
// opened.
func (c *Cache) KeepCold() { c.watch.keep = true }

// ReadCold reads with a system call and leaves no new pages in the page cache. With direct, pages that are not
// resident are read with direct I/O. That is fastest if p and off are aligned to [pagecache.DirectAlign].
func (m *File) ReadCold(p []byte, off int64, direct bool) (int, error) {
	if m.residency.watch == nil || m.residency.watch.keep {
		return m.file.ReadAt(p, off)
	}
	prober := m.residency.watch.prober()
	// Resident pages need no second descriptor.
	if direct && (m.direct.Load() != nil || !prober.Resident(m.file, m.data, off, int64(len(p))).All()) {
		if second := m.openDirect(prober); second != nil {
			return prober.ReadDirect(m.file, second, m.data, p, off)
		}
	}
	m.countColdRead(off, int64(len(p)), 1)
	defer m.countColdRead(off, int64(len(p)), coldReadEnded-1)
	return prober.ReadDropBehind(m.file, m.data, p, off)
}

// Each number in residency.coldReads counts the reads in progress in its low bits, and the completed ones in
// the others.
const coldReadEnded = 1 << 12

// countColdRead adds to the counts of the regions of a range.
func (m *File) countColdRead(off, n int64, by uint32) {
	counts := m.residency.coldReads.of(m)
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
	c = m.residency.watch.prober().Resident(m.file, m.data, off, n)
	after, again := m.coldReads(off, n)
	return c, !before && !after && sum == again || c.Resident == 0
}

// direct is a second descriptor of a file, for direct reads. file is nil if they are not possible.
type direct struct{ file *os.File }

// maxDirect is the largest number of files with a second descriptor. The limit of a [Cache] does not count
// these. Further files are read through the page cache.
const maxDirect = 128

var directs atomic.Int32

// openDirect returns the file for direct reads, or nil if they are not possible. The caller holds a reference.
func (m *File) openDirect(p *pagecache.Prober) *os.File {
	if d := m.direct.Load(); d != nil {
		return d.file
	}
	if directs.Add(1) > maxDirect {
		directs.Add(-1)
		return nil
	}
	file, err := p.OpenDirect(m.file)
	if err != nil {
		directs.Add(-1)
		if AtLimit(err) { // try again later
			return nil
		}
		file = nil
	}
	if d := (&direct{file}); !m.direct.CompareAndSwap(nil, d) {
		d.close() // another reader was faster
	}
	return m.direct.Load().file
}

func (d *direct) close() {
	if d != nil && d.file != nil {
		_ = d.file.Close()
		directs.Add(-1)
	}
}
