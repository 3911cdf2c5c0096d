package bench

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/pagecache"
	"golang.org/x/sys/unix"
)

// BenchmarkResidency counts resident pages in a resident file. The floor is the bare system call.
func BenchmarkResidency(b *testing.B) {
	dir := b.TempDir()
	f, err := os.Create(filepath.Join(dir, "file"))
	check(b, err)
	b.Cleanup(func() { f.Close() })
	const most = 65536
	page := int64(os.Getpagesize())
	block := make([]byte, 1<<20)
	for n := int64(0); n < most*page; n += int64(len(block)) {
		_, err := f.Write(block)
		check(b, err)
	}
	storetest.LockFile(b, f.Name())
	check(b, f.Sync())
	mapping := mapWhole(b, f.Name())
	p := pagecache.NewProber(dir)
	if !p.Known() {
		b.Skip("needs a file system that reports page residency:", p)
	}
	for _, pages := range []int64{1, 16, 256, most} {
		b.Run(fmt.Sprintf("pages=%d", pages), func(b *testing.B) {
			b.ReportAllocs()
			alternate(b, 1, func(n int) {
				for range n {
					if c := p.Cached(f, mapping, 0, pages*page); !c.All() {
						b.Fatalf("%+v", c)
					}
				}
			}, func(n int) {
				for range n {
					where := unix.CachestatRange{Len: uint64(pages * page)}
					var what unix.Cachestat_t
					check(b, unix.Cachestat(uint(f.Fd()), &where, &what, 0))
				}
			})
		})
	}
}
