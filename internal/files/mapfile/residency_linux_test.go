package mapfile

import (
	"bytes"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/pagecache"
	"golang.org/x/sys/unix"
)

// withFile opens a file with the given number of regions, none of which is resident. step does the work of
// one interval of Watch.
func withFile(t *testing.T, regions int, do func(t *testing.T, f *File, p *pagecache.Prober, step func())) {
	withFileOfSize(t, int64(regions)*regionSize, do)
}

func withFileOfSize(t *testing.T, size int64, do func(t *testing.T, f *File, p *pagecache.Prober, step func())) {
	path := write(t, "f", bytes.Repeat([]byte("w"), int(size)))
	p := pagecache.NewProber(path)
	if !p.Known() {
		t.Skip("needs a file system that reports page residency:", p)
	}
	c := NewCache(0)
	c.SetProber(func() *pagecache.Prober { return p })
	slot := c.Slot(path, size, ReadOnly)
	defer slot.Close()
	f, err := slot.Acquire()
	if err != nil {
		t.Fatal(err)
	}
	defer f.Release()
	if err := f.File().Sync(); err != nil { // dirty pages cannot be evicted
		t.Fatal(err)
	}
	evict(t, f, p, 0, f.Size())
	do(t, f, p, func() {
		c.watch.step.Add(1)
		c.refresh()
	})
}

func evict(t *testing.T, f *File, p *pagecache.Prober, off, n int64) {
	t.Helper()
	pagecache.Drop(f.File(), [][2]int64{{off, off + n}})
	if c := p.Resident(f.File(), f.Bytes(), off, n); c.Resident > 0 {
		t.Skipf("needs a file system that can evict pages: %d of %d stay", c.Resident, c.Pages)
	}
}

// load makes a range resident, and no more.
func load(t *testing.T, f *File, off, n int64) {
	t.Helper()
	if err := unix.Fadvise(int(f.File().Fd()), 0, 0, unix.FADV_RANDOM); err != nil {
		t.Fatal(err)
	}
	if _, err := f.ReadAt(make([]byte, n), off); err != nil {
		t.Fatal(err)
	}
}

// lock makes the first n bytes resident until the file is closed. The kernel can evict other pages at any time.
func lock(t *testing.T, f *File, n int64) {
	t.Helper()
	load(t, f, 0, n)
	if err := unix.Mlock(f.Bytes()[:n]); err != nil {
		t.Skip("needs permission to lock pages (ulimit -l):", err)
	}
}

// The pages of a drop-behind read are resident for a moment. No other reader may rely on them, then or later.
func TestColdReadsCountAsAbsent(t *testing.T) {
	withFile(t, 4, func(t *testing.T, f *File, p *pagecache.Prober, step func()) {
		f.countColdRead(regionSize, regionSize, 1)
		load(t, f, regionSize, regionSize)
		if c := p.Resident(f.File(), f.Bytes(), regionSize, regionSize); !c.All() {
			t.Skipf("needs more free memory: the region does not become resident: %+v", c)
		}
		if a := f.Query(regionSize, 100); a.Presence != pagecache.OnDisk || a.Calls == 0 {
			t.Errorf("during the read: %+v", a)
		}
		if r, _ := f.Lookup(regionSize, 100); r == pagecache.InMemory {
			t.Error("the region is remembered as resident")
		}
		pagecache.Drop(f.File(), [][2]int64{{regionSize, 2 * regionSize}})
		f.countColdRead(regionSize, regionSize, coldReadEnded-1)
		if a := f.Query(regionSize, 100); a.Presence != pagecache.OnDisk {
			t.Errorf("after the read: %+v", a)
		}
		lock(t, f, f.Size())
		if a := f.Query(regionSize, 100); a.Presence != pagecache.InMemory {
			t.Errorf("after another read: %+v", a)
		}
	})
}

// A read that begins and ends during a query changes the sum.
func TestColdReadsChangeSum(t *testing.T) {
	const size = 4 * regionSize
	f := &File{size: size}
	_, before := f.coldReads(0, size)
	f.countColdRead(100, regionSize, 1)
	if reading, _ := f.coldReads(regionSize, 1); !reading {
		t.Error("a read is not noticed in its second region")
	}
	if reading, _ := f.coldReads(2*regionSize, regionSize); reading {
		t.Error("a read is noticed in another region")
	}
	f.countColdRead(100, regionSize, coldReadEnded-1)
	if reading, after := f.coldReads(0, size); reading || after == before {
		t.Errorf("after the read: reading %v, sum %d, before %d", reading, after, before)
	}
}

// After the kernel has begun to evict pages of a file, no cached answer counts until it has stopped for a while.
func TestEvictionInvalidatesCachedAnswers(t *testing.T) {
	withFile(t, 4, func(t *testing.T, f *File, p *pagecache.Prober, step func()) {
		lock(t, f, 3*regionSize)
		load(t, f, 0, f.Size())
		if a := f.Query(0, f.Size()); a.Presence != pagecache.InMemory {
			t.Skipf("needs more free memory: the file does not stay resident: %+v", a)
		}
		if r, age := f.Lookup(0, f.Size()); r != pagecache.InMemory || age != 0 {
			t.Errorf("%v, %v old", r, age)
		}
		evict(t, f, p, 3*regionSize, regionSize)
		step()
		if r, _ := f.Lookup(0, 100); r != pagecache.Unknown {
			t.Errorf("one step later another region is %v", r)
		}
		if a := f.Query(0, 100); a.Presence != pagecache.InMemory {
			t.Fatalf("the locked region: %+v", a)
		}
		if r, _ := f.Lookup(0, 100); r != pagecache.Unknown {
			t.Errorf("after a query the region is %v, and may be evicted at any moment", r)
		}
		for range maxAge + 1 {
			step()
		}
		f.Query(0, 100)
		if r, _ := f.Lookup(0, 100); r != pagecache.InMemory {
			t.Errorf("the region is %v after the evictions have stopped", r)
		}
	})
}

// Cached answers are refreshed while there are lookups.
func TestLookupsKeepAnswersFresh(t *testing.T) {
	withFile(t, 2, func(t *testing.T, f *File, _ *pagecache.Prober, step func()) {
		lock(t, f, f.Size())
		f.Query(0, f.Size())
		for range 3 * maxAge {
			step()
			if r, age := f.Lookup(0, 100); r != pagecache.InMemory || age > 0 {
				t.Fatalf("the locked file is %v, %v old", r, age)
			}
		}
		for range maxIdle + maxAge + 2 {
			step()
		}
		if r, _ := f.Lookup(0, 100); r != pagecache.Unknown {
			t.Errorf("%v after %v without a lookup", r, (maxIdle+maxAge+2)*StepInterval)
		}
	})
}

// The kernel must record accesses to mapped pages. Otherwise it evicts the most used ones first. It does not
// record them for mappings with advice for random or sequential access (mm/internal.h, vma_has_recency).
func TestUseOfMappedPagesCounts(t *testing.T) {
	f, err := Open(write(t, "f", make([]byte, regionSize)), regionSize, ReadOnly)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	text, err := os.ReadFile("/proc/self/smaps")
	if err != nil {
		t.Skip("needs VmFlags in /proc/self/smaps:", err)
	}
	_, ours, found := strings.Cut(string(text), f.Path())
	_, flags, told := strings.Cut(ours, "VmFlags:")
	flags, _, _ = strings.Cut(flags, "\n")
	if !found || !told {
		t.Skip("needs VmFlags in /proc/self/smaps")
	}
	if s := strings.Fields(flags); slices.Contains(s, "rr") || slices.Contains(s, "sr") {
		t.Errorf("the mapping's flags are%s", flags)
	}
}

// MADV_RANDOM must not outlast a query, nor split the mapping for good.
func TestQueriesLeaveTheMappingAsItWas(t *testing.T) {
	withFile(t, 8, func(t *testing.T, f *File, _ *pagecache.Prober, _ func()) {
		load(t, f, regionSize, 3*regionSize/2)
		f.Query(regionSize, 1)
		f.Query(2*regionSize, 1)
		maps, err := os.ReadFile("/proc/self/maps")
		if n := strings.Count(string(maps), f.Path()); n != 1 {
			t.Errorf("%d mappings, %v", n, err)
		}
	})
}

func TestPagesOfAPartlyResidentRegionAreCached(t *testing.T) {
	if 4*pageSize > regionSize {
		t.Skip("needs smaller pages: a region has fewer than four")
	}
	withFile(t, 2, func(t *testing.T, f *File, _ *pagecache.Prober, step func()) {
		lock(t, f, 2*pageSize)
		f.Query(0, 1)
		for range 2 * maxAge {
			step()
		}
		for n, want := range map[int64]pagecache.Presence{
			pageSize:     pagecache.InMemory,
			pageSize + 1: pagecache.Unknown,
		} {
			if got, _ := f.Lookup(pageSize, n); got != want {
				t.Errorf("%d bytes of the second page: %v, want %v", n, got, want)
			}
		}
		if err := errors.Join(unix.Munlock(f.Bytes()), unix.Madvise(f.Bytes(), unix.MADV_DONTNEED)); err != nil {
			t.Fatal(err)
		}
		evict(t, f, f.residency.watch.prober(), pageSize, pageSize)
		step()
		if got, _ := f.Lookup(pageSize, 1); got != pagecache.Unknown {
			t.Errorf("after its eviction: %v", got)
		}
	})
}

// Each pull of a backlog asks whether the next megabytes are resident.
func TestOutlookOfABacklogIsCached(t *testing.T) {
	withFile(t, 64, func(t *testing.T, f *File, _ *pagecache.Prober, _ func()) {
		queries := int64(0)
		for off := int64(0); off < f.Size(); off += 1000 {
			mostly, asked := f.MostlyResident(off, f.Size())
			if mostly {
				t.Fatalf("resident at %d", off)
			}
			if asked {
				queries++
			}
		}
		if queries > f.Size()/blockSize {
			t.Errorf("%d queries", queries)
		}
	})
}

func TestOutlookIgnoresPagesOfDropBehindReads(t *testing.T) {
	for _, resident := range []bool{false, true} {
		withFile(t, 8, func(t *testing.T, f *File, _ *pagecache.Prober, step func()) {
			if resident {
				lock(t, f, f.Size()-pageSize)
			}
			if _, err := f.ReadCold(make([]byte, f.Size()), 0, false); err != nil {
				t.Fatal(err)
			}
			f.countColdRead(0, f.Size(), 1) // as if that read went on
			load(t, f, 0, f.Size())
			for range maxAge {
				step()
			}
			if mostly, _ := f.MostlyResident(0, f.Size()); mostly != resident {
				t.Errorf("mostly resident: %v, before the read: %v", mostly, resident)
			}
		})
	}
}

// The read-ahead of a consumer loads its later records. They are no sign that it has nearly reached resident ones.
func TestQueryDoesNotCountPagesOfDropBehindReadsInABacklog(t *testing.T) {
	withFileOfSize(t, 2*blockSize, func(t *testing.T, f *File, _ *pagecache.Prober, step func()) {
		lock(t, f, blockSize)
		if _, err := f.ReadCold(make([]byte, f.Size()), 0, false); err != nil {
			t.Fatal(err)
		}
		f.countColdRead(0, f.Size(), 1) // as if that read went on
		lock(t, f, f.Size())
		for range maxAge {
			step()
		}
		if a := f.Query(blockSize+pageSize, 1); a.Pages != 1 || a.Resident != 0 {
			t.Errorf("a page that the read has loaded: %+v", a)
		}
		if a := f.Query(pageSize, 1); a.Pages != 1 || a.Resident != 1 {
			t.Errorf("a page that was resident before: %+v", a)
		}
	})
}

func TestQueryDoesNotCountPagesBeingRead(t *testing.T) {
	early := 0
	for range 20 {
		withFile(t, 32, func(t *testing.T, f *File, _ *pagecache.Prober, _ func()) {
			pagecache.Prefetch(f.File(), 0, f.Size())
			if f.Query(0, f.Size()).Presence == pagecache.InMemory && len(pagecache.MappedAbsent(f.Bytes())) > 0 {
				early++
			}
		})
	}
	if early > 1 { // the kernel can evict a page at any time
		t.Errorf("%d answers came before the disk had delivered the pages", early)
	}
}

func TestMarksCountAgainRightAfterAnEviction(t *testing.T) {
	withFile(t, 8, func(t *testing.T, f *File, p *pagecache.Prober, _ func()) {
		load(t, f, 0, f.Size())
		if !f.nothingToReadAhead(0, 1, 1) {
			t.Skip("needs a kernel with cachestat: the file must also stay resident")
		}
		evict(t, f, p, 0, f.Size())
		if f.nothingToReadAhead(0, 1, 1) {
			t.Error("the answer from before the eviction applies")
		}
	})
}

// A plain read leaves a mark on the pages that it reads ahead.
func TestSmallFileIsNotReadAheadIntoItsHole(t *testing.T) {
	withFile(t, 96, func(t *testing.T, f *File, p *pagecache.Prober, _ func()) {
		written := 4 * pageSize
		for _, size := range []int64{written, f.Size()} {
			if err := os.Truncate(f.File().Name(), size); err != nil {
				t.Fatal(err)
			}
		}
		evict(t, f, p, 0, f.Size())
		other, err := os.Open(f.File().Name())
		if err != nil {
			t.Fatal(err)
		}
		defer other.Close()
		if _, err := other.ReadAt(make([]byte, 20), 0); err != nil {
			t.Fatal(err)
		}
		resident := func() int64 { return p.Resident(f.File(), f.Bytes(), 0, f.Size()).Resident }
		before := resident()
		if before*pageSize >= regionSize || f.Query(0, written).Presence != pagecache.InMemory {
			t.Skipf("needs a kernel whose first read loads a few pages, not %d", before)
		}
		if touchPages(f.Bytes()[:written]); resident() > before {
			t.Errorf("%d pages were resident, and %d are after a read of them", before, resident())
		}
	})
}

// Queue files, and segments of some sizes, end within a region.
func TestEvictionAtTheEndOfAnyFileIsNoticed(t *testing.T) {
	for _, size := range []int64{pageSize + 1, regionSize + 1, 2*regionSize - 1, 200_000, 6_000_000} {
		withFileOfSize(t, size, func(t *testing.T, f *File, p *pagecache.Prober, step func()) {
			lastPage := (size - 1) / pageSize * pageSize
			lock(t, f, lastPage)
			load(t, f, 0, size)
			f.Query(0, size)
			f.Lookup(0, size)
			evict(t, f, p, lastPage, size-lastPage)
			for range maxAge + 1 { // no answer counts right after an eviction
				step()
				if got, _ := f.Lookup(size-1, 1); got == pagecache.InMemory {
					t.Fatalf("the last of %d bytes still counts as resident", size)
				}
			}
			if a := f.Query(0, lastPage); a.Presence != pagecache.InMemory {
				t.Errorf("the locked pages of %d bytes: %+v", size, a)
			}
		})
	}
}

// Only the chunks that readers use are refreshed. An answer that is not refreshed must not be given.
func TestUnusedChunksAreForgotten(t *testing.T) {
	withFileOfSize(t, 2*chunkSize, func(t *testing.T, f *File, _ *pagecache.Prober, step func()) {
		lock(t, f, f.Size())
		for _, off := range []int64{0, chunkSize} {
			if a := f.Query(off, 1); a.Presence != pagecache.InMemory {
				t.Fatalf("byte %d: %+v", off, a)
			}
		}
		for range maxChunkIdle + 1 {
			f.Lookup(0, 1)
			step()
		}
		if p, age := f.Lookup(0, 1); p != pagecache.InMemory || age != 0 {
			t.Errorf("the used chunk is %v since %v", p, age)
		}
		if p, _ := f.Lookup(chunkSize, 1); p != pagecache.Unknown {
			t.Errorf("the unused chunk is %v", p)
		}
		if a := f.Query(chunkSize, 1); a.Presence != pagecache.InMemory {
			t.Errorf("the unused chunk, asked again: %+v", a)
		}
	})
}
