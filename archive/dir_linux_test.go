package archive_test

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/warmlog/warmlog/archive"
	"github.com/warmlog/warmlog/internal/testing/buckettest"
	"github.com/warmlog/warmlog/internal/testing/tempdir"
	"github.com/warmlog/warmlog/pagecache"
)

func TestDirReportsMissingPermissions(t *testing.T) {
	root := t.TempDir()
	must(t, os.Mkdir(filepath.Join(root, "a"), 0))
	runtime.LockOSThread() // the thread loses the privileges of root, and ends with the test
	var none [2]unix.CapUserData
	must(t, unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &none[0]))
	buckettest.WantFailure(t.Context(), t, archive.Dir(root), archive.ErrDenied)
	buckettest.WantFailure(t.Context(), t, archive.Dir(filepath.Join(root, "a")), archive.ErrDenied)
	must(t, os.Remove(filepath.Join(root, "a")))
}

func TestDirLeavesThePageCacheAlone(t *testing.T) {
	const size = 8<<20 + 1
	root := tempdir.OnDisk(t)
	b, prober := archive.Dir(root), pagecache.NewProber(root)
	must(t, b.Put(t.Context(), "a", buckettest.Random(size)))
	f, err := os.Open(filepath.Join(root, "a"))
	must(t, err)
	defer f.Close()
	written := prober.Resident(f, nil, 0, size).Resident
	must(t, pagecache.Evict(f))
	if !prober.Known() || prober.Resident(f, nil, 0, size).All() {
		t.Skip("needs a file system that evicts pages")
	}
	for _, length := range []int64{-1, 1 << 20, 100} {
		_, err = buckettest.Read(t.Context(), b, "a", 5000, length)
		must(t, err)
	}
	// The kernel does not drop a page that it has locked at that moment, as for compaction.
	if after := prober.Resident(f, nil, 0, size).Resident; max(written, after) > 64 {
		t.Errorf("%d pages are resident after Put, and %d after Get", written, after)
	}
}
