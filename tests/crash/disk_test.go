package crash_test

import (
	"errors"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/disktest"
)

// disk is a mounted ext4 file system in an image file. The image is on a second file system, which can be
// frozen to take a snapshot. This simulates a power cut.
type disk struct {
	dir   string // mount point
	image string
	outer string // mount point of the file system that holds the image
}

// newDisk creates and mounts a disk. It skips the test without the permission or the tools for that.
func newDisk(t *testing.T, megabytes int64) *disk {
	t.Helper()
	disktest.Need(t)
	d := &disk{}
	holder := filepath.Join(t.TempDir(), "outer")
	disktest.Format(t, holder, 2*megabytes+64)
	d.outer = disktest.Mount(t, holder)
	d.image = filepath.Join(d.outer, "image")
	disktest.Format(t, d.image, megabytes)
	d.dir = disktest.Mount(t, d.image)
	return d
}

// cut returns an image of the disk as a power cut would leave it now: without the data that is only in the page
// cache.
func (d *disk) cut(t *testing.T) string {
	t.Helper()
	to := filepath.Join(t.TempDir(), "cut")
	// Freeze, copy and thaw run in one child process: this process can block in a page fault on the frozen disk.
	const script = `fsfreeze -f "$0" || exit 99; cp --sparse=always "$1" "$2"; copied=$?; fsfreeze -u "$0"; exit $copied`
	out, err := exec.Command("sh", "-c", script, d.outer, d.image, to).CombinedOutput()
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) && exit.ExitCode() == 99 {
		t.Skipf("needs permission to freeze a file system: %s", out)
	}
	must(t, err)
	return to
}
