package layout

import (
	"os"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/pagecache"
	"golang.org/x/sys/unix"
)

// Peek reads a few bytes like f.ReadAt, but reads no holes and nothing ahead, and drops the pages that it has loaded.
// It is for the files that a store examines before it has a [pagecache.Prober].
func Peek(f *os.File, b []byte, off int64) (int, error) {
	return new(fsutil.Sparse).ReadAt(f, b, off, func(b []byte, off int64) (int, error) {
		defer pagecache.Drop(f, absentPages(f, off, len(b)))
		pagecache.Prefetch(f, off, int64(len(b)))
		return f.ReadAt(b, off)
	})
}

// absentPages returns the parts of a range that are known not to be resident.
func absentPages(f *os.File, off int64, n int) [][2]int64 {
	first := off - off%int64(os.Getpagesize())
	mapping, err := unix.Mmap(int(f.Fd()), first, int(off-first)+n, unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return nil
	}
	defer func() { _ = unix.Munmap(mapping) }()
	runs := pagecache.MappedAbsent(mapping)
	for i, r := range runs {
		runs[i] = [2]int64{first + r[0], first + r[1]}
	}
	return runs
}
