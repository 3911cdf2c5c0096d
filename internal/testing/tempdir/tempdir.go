// Package tempdir moves the temporary directories of tests to a tmpfs, and hides how full the machine is.
//
// Most tests create stores, sync them and delete them again. On a disk, the kernel takes more than half of their
// processor time, and they wait for the device. An image of a disk in the tmpfs still has its own file system, page
// cache and syncs. ./check --full sets TMPDIR, so there every test meets the disk of the machine.
package tempdir

import (
	"os"
	"testing"

	"github.com/warmlog/warmlog/internal/base/fsutil"
)

// disk is the directory of temporary files before InMemory.
var disk = os.TempDir()

// InMemory makes [testing.T.TempDir] use a tmpfs. TestMain calls it. It moves nothing if TMPDIR is set, or if the
// machine has no tmpfs with enough space. It includes [HalfFull].
func InMemory() {
	defer HalfFull()
	if os.Getenv("TMPDIR") != "" {
		return
	}
	if dir, ok := tmpfs(); ok {
		_ = os.Setenv("TMPDIR", dir) // fails only for an invalid name
	}
}

// HalfFull makes the disks of [testing.T.TempDir] and [OnDisk] look half full to the stores of this process. TestMain
// calls it. Their real level depends on the machine and on other tests. So a limit of 1 % is always exceeded, and the
// default limits never are. A test that needs a level which follows its writes gets a disk from package disktest.
func HalfFull() {
	fsutil.SetSteady(disk)
	fsutil.SetSteady(os.TempDir())
}

// OnDisk returns a directory like [testing.T.TempDir] that InMemory does not move. It is for a test that evicts pages,
// which a tmpfs cannot, that writes hundreds of megabytes, or whose subject is the time or the space that a disk takes.
func OnDisk(t testing.TB) string {
	t.Helper()
	if os.TempDir() == disk {
		return t.TempDir()
	}
	dir, err := os.MkdirTemp(disk, "warmlog-test")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}
