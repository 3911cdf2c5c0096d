package mapfile

import (
	"os"
	"sync/atomic"
)

// stamp is a value that the kernel has reported about a part of a file, and the step in which it did.
type stamp uint64

func newStamp(step, value uint32) stamp { return stamp(step)<<32 | stamp(value) }

func (s stamp) value() uint32 { return uint32(s) }

func (s stamp) age(now uint32) uint32 { return now - uint32(s>>32) }

// resident returns the pages in the stamp of a region, or none if it has expired.
func (s stamp) resident(now uint32) uint32 {
	if s.age(now) > maxAge {
		return 0
	}
	return s.value()
}

// stamps has a stamp for each part of a file.
type stamps = table[atomic.Uint64]

// table has a number for each part of a file, nil until the first is stored.
type table[T atomic.Uint32 | atomic.Uint64] struct {
	atomic.Pointer[[]T]
}

// of returns the numbers for parts of a size. The first call for a file allocates them.
func (t *table[T]) of(m *File, size int64) []T {
	if t.Load() == nil {
		all := make([]T, (m.size+size-1)/size)
		t.CompareAndSwap(nil, &all)
	}
	return *t.Load()
}

// A set of a region's pages has a bit for each 4 KiB. Larger pages have several bits.
const (
	minPageBits = 12
	allPages    = 1<<(regionSize>>minPageBits) - 1
)

// pagesOf returns the set of a region's pages that a range of the file touches.
func pagesOf(region, from, to int64) uint32 {
	base := region << regionBits
	from, to = max(from-base, 0), min(to-base, regionSize)
	if from >= to {
		return 0
	}
	return 2<<((to-1)>>minPageBits) - 1<<(from>>minPageBits)
}

// pagesOfRuns is pagesOf for several ranges.
func pagesOfRuns(region int64, runs [][2]int64) (pages uint32) {
	for _, run := range runs {
		pages |= pagesOf(region, run[0], run[1])
	}
	return pages
}

var pageSize = int64(os.Getpagesize())

// countPages returns the number of pages that a range touches.
func countPages(from, to int64) int64 {
	if from >= to {
		return 0
	}
	return (to-1)/pageSize - from/pageSize + 1
}
