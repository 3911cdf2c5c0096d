package mapfile

import (
	"context"

	"github.com/warmlog/warmlog/internal/base/iosched"
)

// Disk returns the scheduler for the files of a cache.
func (c *Cache) Disk() *iosched.Disk {
	if c.watch != nil && c.watch.disk != nil {
		return c.watch.disk
	}
	return &c.disk
}

// ShareDisk makes a cache use the scheduler of another one. It is called after [Cache.SetProber], before a file is
// opened.
func (c *Cache) ShareDisk(d *iosched.Disk) { c.watch.disk = d }

// ReadPaced is [File.ReadCold] as background I/O of a cache's disk. Resident bytes need no turn, but they count for a
// rate limit.
func (c *Cache) ReadPaced(m *File, p []byte, off int64, direct bool) (int, error) {
	if !c.Disk().IsPacing() || !c.Disk().IsLimited() && m.isCached(off, int64(len(p))) {
		return m.ReadCold(p, off, direct)
	}
	return c.Disk().ReadAt(context.Background(), p, off, func(b []byte, at int64) (int, error) {
		return m.ReadCold(b, at, direct)
	})
}

// isCached is [File.cached], and false if residency is unknown.
func (m *File) isCached(off, n int64) bool {
	return m.residency.watch != nil && m.known(off, min(n, m.size-off)) && m.cached(off, n)
}
