package mapfile

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/pagecache"
)

// The residency cache remembers for each region of 64 KiB whether the kernel has reported all of its pages as
// resident, or none, and in which step. A step is one interval of [Cache.Watch]. Without the cache each pull would
// need a system call. The kernel evicts pages without notice, so that an answer expires after a few steps.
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
)

// watch is the state that the files of a cache share.
type watch struct {
	prober func() *pagecache.Prober
	step   atomic.Uint32
	keep   bool // see KeepCold
}

// SetProber enables the residency cache for files that are opened from now on. prober is called once, when it is first
// needed. The caller has to run [Cache.Watch].
func (c *Cache) SetProber(prober func() *pagecache.Prober) {
	c.watch = &watch{prober: sync.OnceValue(prober)}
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
	// stamps has a number for each region: twice the step of the last answer, plus absent if no page of it
	// was resident.
	stamps regions
	// part is the last resident range in regions that are not fully resident, as at the end of a file that grows.
	part     atomic.Pointer[part]
	lookedUp atomic.Uint32 // step of the last lookup
	// evicted is the last step in which a resident page had disappeared. The kernel is then evicting, and no answer of
	// the cache is reliable.
	evicted atomic.Uint32
	// mixed is the end of the last region that was partly resident. Large queries around it are mixed, too.
	mixed atomic.Int64
	// coldReads counts the drop-behind reads of each region: those in progress in the low bits, the completed
	// ones above. Their pages are resident for a moment only. Without these counts, another reader could
	// count them as resident, and fault when it touches them.
	coldReads regions
}

type part struct {
	from, to int64
	step     atomic.Uint32
}

const absent = 1 // the lowest bit of a stamp

// regions has a number for each region of a file, nil until the first is stored.
type regions struct {
	atomic.Pointer[[]atomic.Uint32]
}

// of returns the numbers. The first call for a file allocates them.
func (r *regions) of(m *File) []atomic.Uint32 {
	if r.Load() == nil {
		all := make([]atomic.Uint32, (m.size+regionSize-1)>>regionBits)
		r.CompareAndSwap(nil, &all)
	}
	return *r.Load()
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
		return r.lookupPart(off, n, now)
	}
	p = pagecache.InMemory
	if now-r.evicted.Load() <= maxAge {
		p = pagecache.Unknown
	}
	for i := off >> regionBits; i <= (off+n-1)>>regionBits; i++ {
		s := (*stamps)[i].Load()
		old := now - s>>1
		if old > maxAge || s&absent != 0 && old > maxAbsentAge {
			return r.lookupPart(off, n, now)
		}
		age = max(age, old)
		if s&absent != 0 {
			p = pagecache.OnDisk // even if other regions are resident
		}
	}
	if p == pagecache.Unknown {
		age = 0
	}
	return p, age
}

func (r *residency) lookupPart(off, n int64, now uint32) (pagecache.Presence, uint32) {
	p := r.part.Load()
	if p == nil || off < p.from || off+n > p.to {
		return pagecache.Unknown, 0
	}
	if age := now - p.step.Load(); age <= maxAge && now-r.evicted.Load() > maxAge {
		return pagecache.InMemory, age
	}
	return pagecache.Unknown, 0
}

// Query implements [pagecache.Mapping]. Pages of a drop-behind read count as absent.
func (m *File) Query(off, n int64) (a pagecache.Answer) {
	r := &m.residency
	if r.watch == nil || off < 0 || n <= 0 || off > m.size-n || !r.watch.prober().Known() {
		return a
	}
	now := r.watch.step.Load()
	var from, to int64
	var c pagecache.Count
	var stays bool
	for size := m.querySize(off, n, now); size >= regionSize; size /= querySteps {
		from, to = off&^(size-1), min((off+n+size-1)&^(size-1), m.size)
		c, stays = m.resident(from, to-from)
		if a.Calls++; c.All() && stays || c.Resident == 0 {
			break
		}
	}
	switch {
	case !c.Known:
		return a
	case c.All() && stays:
		m.stamp(from, to, now<<1)
	case c.Resident == 0:
		m.stamp(from, to, now<<1|absent)
	case stays && (from < off || to > off+n): // the regions are partly resident; the range itself can be completely resident
		r.mixed.Store(to)
		c, stays = m.resident(off, n)
		a.Calls++
		if !c.Known {
			return a
		}
		if c.All() && stays {
			p := &part{from: off, to: off + n}
			p.step.Store(now)
			r.part.Store(p)
		}
	}
	a.Pages, a.Resident = c.Pages, c.Resident
	a.Presence = pagecache.OnDisk
	if c.All() && stays {
		a.Presence = pagecache.InMemory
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
// not be trusted.
func (m *File) querySize(off, n int64, now uint32) int64 {
	r := &m.residency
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
func (m *File) stamp(from, to int64, s uint32) {
	stamps := m.residency.stamps.of(m)
	for i := from >> regionBits; i < (to+regionSize-1)>>regionBits; i++ {
		stamps[i].Store(s)
	}
}

// refresh queries all regions again that the cache has as resident.
func (m *File) refresh() {
	r := &m.residency
	stamps, now := r.stamps.Load(), r.watch.step.Load()
	if p := r.part.Load(); p != nil && now-p.step.Load() <= maxAge {
		if c, stays := m.resident(p.from, p.to-p.from); !c.All() {
			r.evicted.Store(now)
			r.part.CompareAndSwap(p, nil)
		} else if stays {
			p.step.Store(now)
		}
	}
	if stamps == nil {
		return
	}
	resident := func(i int) bool {
		s := (*stamps)[i].Load()
		return s&absent == 0 && now-s>>1 <= maxAge
	}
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

// refreshRange queries regions that were resident: all of them at once and, if pages have disappeared, each
// half.
func (m *File) refreshRange(from, to int64, now uint32) {
	c, stays := m.resident(from, to-from)
	if c.All() {
		if stays { // else the old answer expires
			m.stamp(from, to, now<<1)
		}
		return
	}
	if c.Known {
		m.residency.evicted.Store(now)
	}
	switch {
	case c.Known && c.Resident == 0:
		m.stamp(from, to, now<<1|absent)
	case !c.Known || to-from <= regionSize:
		m.stamp(from, to, 0)
	default:
		middle := from + (to-from)/2&^(regionSize-1)
		m.refreshRange(from, middle, now)
		m.refreshRange(middle, to, now)
	}
}
