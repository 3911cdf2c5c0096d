package storetest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/pagecache"
)

// NeedEviction skips the test unless the file system of a directory can evict pages.
func NeedEviction(t testing.TB, dir string) {
	t.Helper()
	f, err := os.Create(filepath.Join(dir, "eviction-sample"))
	Must(t, err)
	defer func() {
		Must(t, f.Close())
		Must(t, os.Remove(f.Name()))
	}()
	_, err = f.WriteString("sample")
	Must(t, err)
	Evict(t, f)
}

// EvictOpenLog removes a part of the log of an open store from the page cache, also the pages that the store has
// mapped. The offsets are physical. The kernel keeps a large folio that lies partly outside of the range.
//
// The store notices the eviction at once, except for the records that it has just written: see [AwaitAged].
func EvictOpenLog(t testing.TB, s *warmlog.Store, from, to int64) {
	t.Helper()
	log := parts.Of(s).Log
	for _, segment := range s.Segments() {
		first, end := max(from-segment.From, 0), min(to-segment.From, segment.Size)
		if first >= end {
			continue
		}
		f, err := os.Open(segment.File)
		Must(t, err)
		Must(t, f.Sync())
		_, data, mapping, err := log.Map(segment.From)
		Must(t, err)
		mapping.(*mapfile.File).Drop(0, int64(len(data)))
		pagecache.Drop(f, [][2]int64{{first, end}})
		mapping.Query(first, end-first)
		mapping.Release()
		Must(t, f.Close())
	}
}
