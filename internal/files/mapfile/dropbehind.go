package mapfile

import (
	"context"
	"io"
	"os"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/pagecache"
)

// DropBehind makes all reads of a cache's files cold reads that skip holes, until the caller calls end. It is for tools
// that run beside a broker, and overrides [Cache.KeepCold]. The cache has a prober.
func (c *Cache) DropBehind() (end func()) {
	c.watch.tools.Add(1)
	return func() { c.watch.tools.Add(-1) }
}

// dropsBehind reports whether [Cache.DropBehind] is in effect. w may be nil.
func (w *watch) dropsBehind() bool { return w != nil && w.tools.Load() > 0 }

// ColdReader returns a reader of a file that is not mapped, but lies on the disk of a cache. The reader leaves the page
// cache as it was, and skips holes. It waits for the disk like [Cache.ReadPaced], until ctx ends. The cache has a
// prober.
func (c *Cache) ColdReader(ctx context.Context, f *os.File) io.ReaderAt {
	return &coldReader{ctx: ctx, cache: c, file: f, data: c.Prober().DropBehind(f)}
}

// EvictRange writes a range of a file to the disk, and removes it from the page cache.
func EvictRange(f *os.File, from, to int64) error {
	err := fsutil.WriteOut(f, from, to-from)
	pagecache.Drop(f, [][2]int64{{from, to}})
	return err
}

type coldReader struct {
	ctx    context.Context
	cache  *Cache
	file   *os.File
	data   io.ReaderAt
	sparse fsutil.Sparse
}

func (r *coldReader) ReadAt(b []byte, off int64) (int, error) {
	return r.sparse.ReadAt(r.file, b, off, r.readData)
}

func (r *coldReader) readData(b []byte, off int64) (int, error) {
	size, disk := int64(len(b)), r.cache.Disk()
	if !disk.IsLimited() && r.cache.Prober().Cached(r.file, nil, off, size).All() {
		return r.data.ReadAt(b, off)
	}
	return disk.ReadAt(r.ctx, b, off, r.data.ReadAt)
}
