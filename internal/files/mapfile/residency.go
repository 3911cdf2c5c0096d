package mapfile

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/base/iosched"
	"github.com/warmlog/warmlog/pagecache"
)

// The residency cache remembers for each region of 64 KiB which of its pages the kernel has reported as resident, and
// in which step. A step is one interval of [Cache.Watch]. Without the cache each pull would need a system call. The
// kernel evicts pages without notice, so that an answer expires after a few steps.
const (
	regionBits = 16
	regionSize = 1 << regionBits

	// StepInterval is the interval of [Cache.Watch].
	StepInterval = 100 * time.Millisecond
	// maxAge is the number of steps for which a region counts as resident after an answer.
	maxAge = 5
	// maxAbsentAge is the number of steps for which a region counts as absent. It is small, because one fault
	// can load many regions, and a reader that has to wait for the disk can afford a system call.
	maxAbsentAge = 1
	// maxIdle is the number of steps after its last lookup for which the answers about a file are refreshed.
	maxIdle = 50
	// maxChunkIdle is the same for each chunk of the file. Asking about a GiB of small pages takes 8 ms, and most
	// readers are in a few chunks.
	maxChunkIdle = 10
)

// watch is the state that the files of a cache share.
type watch struct {
	prober func() *pagecache.Prober
	made   atomic.Pointer[pagecache.Prober] // the result of prober, once it was called
	step   atomic.Uint32
	keep   bool          // see KeepCold
	disk   *iosched.Disk // see ShareDisk
	tools  atomic.Int32  // calls of DropBehind that have not ended
}

// SetProber enables the residency cache for files that are opened from now on. prober is called once, when it is first
// needed. The caller has to run [Cache.Watch].
func (c *Cache) SetProber(prober func() *pagecache.Prober) {
	w := new(watch)
	w.prober = sync.OnceValue(func() *pagecache.Prober {
		p := prober()
		w.made.Store(p)
		return p
	})
	c.watch = w
	c.watch.step.Store(maxAge + 1) // so that a stamp of 0 has expired
}

// Prober returns the prober of the cache, or nil if there is none.
func (c *Cache) Prober() *pagecache.Prober {
	if c.watch == nil {
		return nil
	}
	return c.watch.prober()
}

// Watch refreshes the residency cache once every [StepInterval], until ctx ends. Before that, it calls each.
func (c *Cache) Watch(ctx context.Context, each func()) {
	tick := time.NewTicker(StepInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			c.watch.step.Add(1)
			each()
			c.refresh()
		}
	}
}

// refresh refreshes the answers about all open files that were looked up lately.
func (c *Cache) refresh() {
	c.mu.Lock()
	open := append([]*Slot(nil), c.mu.open...)
	c.mu.Unlock()
	now := c.watch.step.Load()
	for _, s := range open {
		f := s.file.Load()
		if f == nil || now-f.residency.lookedUp.Load() > maxIdle || !f.Acquire() {
			continue
		}
		f.refresh()
		f.Release()
	}
}

// residency is the residency cache of a file.
type residency struct {
	watch *watch // nil if there is no prober
	// stamps has the resident pages of each region.
	stamps stamps
	// blocks has the number of resident pages of each block: see [File.MostlyResident].
	blocks stamps
	// chunks has the result of [File.cachedData] for each chunk.
	chunks  stamps
	mapping sync.Mutex // held by mapPages
	// reported is set once the kernel has reported the residency of this file. That depends on its owner and mode.
	reported atomic.Bool
	lookedUp atomic.Uint32 // step of the last lookup
	// used has the step of the last lookup or query in each chunk.
	used table[atomic.Uint32]
	// evicted is the last step in which a resident page had disappeared. The kernel is then evicting, and no answer of
	// the cache is reliable.
	evicted atomic.Uint32
	// mixed is the end of the last region that was partly resident. Large queries around it are mixed, too.
	mixed atomic.Int64
	// coldReads counts the drop-behind reads of each region: those in progress in the low bits, the completed
	// ones above. Their pages are resident for a moment only. Without these counts, another reader could
	// count them as resident, and fault when it touches them.
	coldReads table[atomic.Uint32]
}

// RegionEnd returns the end of the region that contains a byte. One answer of the kernel covers the bytes up to there.
func RegionEnd(off int64) int64 { return (off>>regionBits + 1) << regionBits }

// Lookup implements [pagecache.Mapping]. It takes no lock.
func (m *File) Lookup(off, n int64) (pagecache.Presence, time.Duration) {
	p, age := m.lookup(off, n)
	return p, time.Duration(age) * StepInterval
}

func (m *File) lookup(off, n int64) (p pagecache.Presence, age uint32) {
	r := &m.residency
	if r.watch == nil || off < 0 || n <= 0 || off > m.size-n {
		return pagecache.Unknown, 0
	}
	now := r.watch.step.Load()
	if r.lookedUp.Load() != now { // a store would take the cache line from other readers each time
		r.lookedUp.Store(now)
	}
	stamps := r.stamps.Load()
	if stamps == nil {
		return pagecache.Unknown, 0
	}
	m.markUsed(off, n, now)
	p = pagecache.InMemory
	if now-r.evicted.Load() <= maxAge {
		p = pagecache.Unknown
	}
	for i := off >> regionBits; i <= (off+n-1)>>regionBits; i++ {
		s := stamp((*stamps)[i].Load())
		age = max(age, s.age(now))
		switch {
		case age > maxAge:
			return pagecache.Unknown, 0
		case s.value() == allPages:
		case s.value() == 0 && s.age(now) <= maxAbsentAge:
			p = pagecache.OnDisk // even if other regions are resident
		case pagesOf(i, off, off+n)&^s.value() != 0: // at the end of a growing file, they may have been written since
			return pagecache.Unknown, 0
		}
	}
	if p == pagecache.Unknown {
		age = 0
	}
	return p, age
}

// markUsed has the chunks of a range refreshed for the next steps.
func (m *File) markUsed(off, n int64, now uint32) {
	used := m.residency.used.of(m, chunkSize)
	for i := uint64(off) / chunkSize; i <= uint64(off+n-1)/chunkSize; i++ {
		if used[i].Load() != now {
			used[i].Store(now)
		}
	}
}

// known reports whether a range is in the file, and the kernel reports its residency.
func (m *File) known(off, n int64) bool {
	r := &m.residency
	if r.watch == nil || off < 0 || n <= 0 || off > m.size-n {
		return false
	}
	if r.reported.Load() {
		return true
	}
	// cachestat fails where mincore gives a wrong answer.
	if p := r.watch.prober(); p.Fast() || p.Resident(m.file, m.data, off, 1).Known {
		r.reported.Store(true)
	}
	return r.reported.Load()
}

// Query implements [pagecache.Mapping]. Pages of a drop-behind read count as absent. Touching a range that it reports
// as resident starts no read-ahead of the kernel.
func (m *File) Query(off, n int64) pagecache.Answer { return m.query(off, n, false) }

// QueryWritten is a cheaper [File.Query] for bytes that this process has just written. Their pages are not being read,
// and the kernel has nothing to read ahead after them.
func (m *File) QueryWritten(off, n int64) pagecache.Answer { return m.query(off, n, true) }

func (m *File) query(off, n int64, written bool) (a pagecache.Answer) {
	if !m.known(off, n) {
		return a
	}
	now := m.residency.watch.step.Load()
	m.markUsed(off, n, now)
	size := int64(regionSize)
	if !written {
		size = m.querySize(off, n, now)
	}
	for ; size >= regionSize; size /= querySteps {
		from, to := off&^(size-1), min((off+n+size-1)&^(size-1), m.size)
		c, stays := m.resident(from, to-from)
		a.Calls++
		a.Pages, a.Resident = c.Pages, c.Resident
		switch {
		case !c.Known:
			return pagecache.Answer{Calls: a.Calls}
		case c.Resident == 0:
			m.stamp(from, to, newStamp(now, 0))
			a.Presence = pagecache.OnDisk
			return a
		case c.All() && stays && (written || m.admit(from, to, off, n, now)):
			m.stamp(from, to, newStamp(now, allPages))
			a.Presence = pagecache.InMemory
			return a
		}
	}
	calls := a.Calls
	a = m.queryPages(off, n, now, written)
	a.Calls += calls
	return a
}

// admit prepares regions whose pages are all in the page cache for a reader of n bytes at off. It returns false if the
// disk has not delivered them yet. It checks the reader's pages and the last one, which arrives last as a rule.
// Checking all of them would double the time of a first pass over a resident log.
func (m *File) admit(from, to, off, n int64, now uint32) bool {
	if m.allStamped(from, to, allPages, now, maxAge) {
		return true
	}
	if m.residency.watch.prober().Fast() && (!m.delivered(off, off+n) || !m.delivered(to-1, to)) {
		return false
	}
	if to-from < maxQuery || !m.nothingToReadAhead(to, to, maxReadAhead/chunkSize) {
		m.mapPages([][2]int64{{from, to}})
	}
	return true
}

// delivered reports whether no page of a cached range is still being read.
func (m *File) delivered(from, to int64) bool {
	return len(pagecache.MappedAbsent(m.data[from-from%pageSize:to])) == 0
}

// queryPages asks about each page of the regions of a range, which are partly resident.
func (m *File) queryPages(off, n int64, now uint32, written bool) pagecache.Answer {
	r := &m.residency
	from, to := off&^(regionSize-1), min(RegionEnd(off+n-1), m.size)
	before, sum := m.coldReads(from, to-from)
	runs, known := r.watch.prober().Runs(m.file, m.data, from, to-from)
	_, again := m.coldReads(from, to-from)
	if !known {
		return pagecache.Answer{Calls: 1}
	}
	a := pagecache.Answer{Presence: pagecache.OnDisk, Calls: 1, Pages: countPages(off, off+n)}
	for _, run := range runs {
		a.Resident += countPages(max(run[0], off), min(run[1], off+n))
	}
	reading := before || sum != again
	if reading && a.Resident > 0 && m.wereAbsent(off, n) {
		a.Resident = 0
	}
	if reading || written && a.Resident < a.Pages { // the resident pages are about to go, too
		return a
	}
	if a.Resident == a.Pages {
		a.Presence = pagecache.InMemory
	}
	r.mixed.Store(to)
	stamps, prepared := r.stamps.of(m, regionSize), written
	for i := from >> regionBits; i<<regionBits < to; i++ {
		pages := pagesOfRuns(i, runs)
		if pages == pagesOf(i, 0, m.size) { // the last region can have fewer pages
			pages = allPages
		}
		old := stamp(stamps[i].Load()).resident(now)
		if old&^pages != 0 {
			r.evicted.Store(now)
		}
		if !prepared && pages&^old != 0 {
			m.mapPages(runs)
			prepared = true
		}
		stamps[i].Store(uint64(newStamp(now, pages)))
	}
	return a
}

// A query asks about 4 MiB around its range, which takes only twice as long as one region. While the answer is mixed, it
// asks about an eighth of that. Otherwise every second pull of a consumer that catches up would make a system call.
const (
	querySteps = 8
	maxQuery   = regionSize * querySteps * querySteps
)

// querySize returns the size with which a query begins. A large one is useless if its answer is cached already, or will
// not be trusted. The size is 0 in a partly resident region, where only single pages are of interest.
func (m *File) querySize(off, n int64, now uint32) int64 {
	r := &m.residency
	pages := stamp(r.stamps.of(m, regionSize)[off>>regionBits].Load()).resident(now)
	if pages != 0 && pages != allPages {
		return 0
	}
	if p, _ := m.lookup(off, n); p != pagecache.Unknown || now-r.evicted.Load() <= maxAge || !r.watch.prober().Fast() {
		return regionSize
	}
	size := int64(maxQuery)
	for mixed := r.mixed.Load() - 1; size > regionSize && off&^(size-1) == mixed&^(size-1); {
		size /= querySteps
	}
	return size
}

// stamp sets the stamps of the regions of a range, which begins at a region and ends at one or at the end of the file.
func (m *File) stamp(from, to int64, s stamp) {
	stamps := m.residency.stamps.of(m, regionSize)
	for i := from >> regionBits; i < (to+regionSize-1)>>regionBits; i++ {
		stamps[i].Store(uint64(s))
	}
}

// allStamped reports whether all regions of a range had exactly these resident pages, at most age steps ago.
func (m *File) allStamped(from, to int64, pages, now, age uint32) bool {
	stamps := m.residency.stamps.Load()
	if stamps == nil {
		return false
	}
	for i := from >> regionBits; i<<regionBits < to; i++ {
		if s := stamp((*stamps)[i].Load()); s.value() != pages || s.age(now) > age {
			return false
		}
	}
	return true
}

// refresh queries the regions again that the cache has as resident, and forgets those that are no longer used. Of the
// partly resident ones, which need a system call each, it queries only the latest: that is usually the end of a growing
// file.
func (m *File) refresh() {
	r := &m.residency
	stamps, now := r.stamps.Load(), r.watch.step.Load()
	if stamps == nil {
		return
	}
	m.forgetUnused(now)
	if end := r.mixed.Load(); end > 0 {
		m.refreshPages((end-1)>>regionBits, now)
	}
	resident := func(i int) bool { return stamp((*stamps)[i].Load()).resident(now) == allPages }
	for i := 0; i < len(*stamps); i++ {
		first := i
		for i < len(*stamps) && resident(i) {
			i++
		}
		if i > first {
			m.refreshRange(int64(first)<<regionBits, min(int64(i)<<regionBits, m.size), now)
		}
	}
}

// forgetUnused removes the answers about chunks without a recent lookup or query.
func (m *File) forgetUnused(now uint32) {
	stamps, used := m.residency.stamps.of(m, regionSize), m.residency.used.of(m, chunkSize)
	for i := range stamps {
		old := stamps[i].Load()
		if old != 0 && now-used[i/(chunkSize/regionSize)].Load() > maxChunkIdle {
			stamps[i].CompareAndSwap(old, 0)
		}
	}
}

// refreshPages queries the pages of a region that were resident.
func (m *File) refreshPages(region int64, now uint32) {
	r := &m.residency
	s := &r.stamps.of(m, regionSize)[region]
	old := s.Load()
	pages := stamp(old).resident(now)
	if pages == 0 {
		return
	}
	from := region << regionBits
	runs, _ := r.watch.prober().Runs(m.file, m.data, from, min(regionSize, m.size-from))
	if pages&pagesOf(region, from, m.size)&^pagesOfRuns(region, runs) != 0 {
		r.evicted.Store(now)
		s.Store(0)
	} else if reading, _ := m.coldReads(from, regionSize); !reading {
		s.CompareAndSwap(old, uint64(newStamp(now, pages)))
	}
}

// refreshRange queries regions that were resident: all of them at once and, if pages have disappeared, each
// half.
func (m *File) refreshRange(from, to int64, now uint32) {
	c, stays := m.resident(from, to-from)
	if c.All() {
		if stays { // else the old answer expires
			m.stamp(from, to, newStamp(now, allPages))
		}
		return
	}
	if c.Known {
		m.residency.evicted.Store(now)
	}
	switch {
	case c.Known && c.Resident == 0:
		m.stamp(from, to, newStamp(now, 0))
	case !c.Known || to-from <= regionSize:
		m.stamp(from, to, 0)
	default:
		middle := RegionEnd(from + (to-from)/2 - 1) // rounded up, because the last region of a file can be short
		m.refreshRange(from, middle, now)
		m.refreshRange(middle, to, now)
	}
}
