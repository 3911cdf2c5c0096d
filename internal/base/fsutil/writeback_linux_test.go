package fsutil_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/testing/disktest"
)

func TestStartWriteBackLeavesLaterPagesDirty(t *testing.T) {
	const part = 512 << 10
	// On a shared file system, the syncs of other tests would write pages, too.
	dir := disktest.Ext4.New(t, 64)
	disktest.DirtyBytes(t, dir) // skips the test before an open file keeps the disk mounted
	f, err := os.Create(filepath.Join(dir, "f"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := fsutil.Allocate(f, 0, 3*part); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if _, err := f.Write(make([]byte, part)); err != nil {
			t.Fatal(err)
		}
	}
	fsutil.StartWriteBack(f, 2*part)
	if dirty := disktest.DirtyBytes(t, f.Name()); dirty != part {
		t.Errorf("%d bytes are dirty, want %d", dirty, part)
	}
}
