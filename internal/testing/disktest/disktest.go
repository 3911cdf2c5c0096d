//go:build linux || darwin

package disktest

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/warmlog/warmlog/internal/base/fsutil"
)

// New formats and mounts an ext4 disk until the end of the test, and returns its mount point. It skips the test
// without the permission or the tools for that.
func New(t testing.TB, megabytes int64) string {
	t.Helper()
	return Ext4.New(t, megabytes)
}

// Need skips the test if file systems cannot be created and mounted.
func Need(t testing.TB) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	for _, name := range []string{"mkfs.ext4", "mount", "umount", "fsfreeze", "sync"} {
		if _, err := exec.LookPath(name); err != nil {
			t.Skip("needs " + name + " in PATH")
		}
	}
}

// Format creates an image file with an ext4 file system.
func Format(t testing.TB, path string, megabytes int64) {
	t.Helper()
	Ext4.Format(t, path, megabytes)
}

// Mount mounts an image until the end of the test, and returns the mount point.
func Mount(t testing.TB, image string) string {
	t.Helper()
	return mount(t, "loop devices", "-o", "loop", image)
}

// Bind mounts a directory once more until the end of the test, as a container does, and returns the mount point.
func Bind(t testing.TB, dir string) string {
	t.Helper()
	return mount(t, "directories", "--bind", dir)
}

// mount runs mount(8) with a new mount point as its last argument. what names the need of a skipped test.
func mount(t testing.TB, what string, args ...string) string {
	t.Helper()
	awaitChildren(t) // opens the pipe before any file of this disk
	dir := t.TempDir()
	if out, err := exec.Command("mount", append(args, dir)...).CombinedOutput(); err != nil {
		t.Skipf("needs permission to mount %s: %v: %s", what, err, out)
	}
	t.Cleanup(func() {
		if err := unmount(dir); err != nil && !errors.Is(err, unix.EINVAL) { // EINVAL: not mounted
			t.Errorf("umount %s: %v", dir, err)
			_ = exec.Command("umount", "-l", dir).Run()
		}
	})
	return dir
}

// CutPower removes everything that was not synced from a mounted image of ext4 or XFS. No process may have open
// files on it.
func CutPower(t testing.TB, dir, image string) {
	t.Helper()
	ShutDown(t, dir)
	Unmount(t, dir)
	Run(t, "mount", "-o", "loop", image, dir)
}

// ShutDown stops a mounted ext4 or XFS, as an error of its device does.
func ShutDown(t testing.TB, dir string) {
	t.Helper()
	f, err := os.Open(dir)
	must(t, err)
	must(t, errors.Join(ShutDownFile(f), f.Close()))
}

// Unmount unmounts a file system before the end of the test.
func Unmount(t testing.TB, dir string) {
	t.Helper()
	must(t, unmount(dir))
}

// unmount retries while the file system is busy: a process that another test just started holds the open files of
// this one until its exec.
func unmount(dir string) error {
	err := unix.Unmount(dir, 0)
	for tries := 0; errors.Is(err, unix.EBUSY) && tries < 6000; tries++ {
		_, _ = unix.Poll(nil, 10) // milliseconds; time.Sleep takes no real time in a synctest bubble
		err = unix.Unmount(dir, 0)
	}
	if err != nil {
		return err
	}
	// A mount namespace that any process has created since the mount has a copy of it, which keeps the image in use.
	// Removing the mount point detaches all copies.
	return errors.Join(os.Remove(dir), os.Mkdir(dir, 0o755))
}

// Run runs a program that must succeed.
func Run(t testing.TB, name string, args ...string) {
	t.Helper()
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s %v: %v: %s", name, args, err, out)
	}
}

// Fill creates or extends a file so that it takes all free space of a directory's disk, and returns its path.
// Beside a running store that will need its reserve, use storetest.FillDisk.
func Fill(t testing.TB, dir string) string {
	t.Helper()
	awaitChildren(t)
	path := filepath.Join(dir, "filler")
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if errors.Is(err, syscall.ENOSPC) { // a full XFS has no space for the file itself
		return path
	}
	must(t, err)
	defer f.Close()
	for range 2 { // a sync returns the space that XFS and btrfs have held for pending writes
		extend(t, f)
		Run(t, "sync", "-f", dir)
	}
	extend(t, f)
	return f.Name()
}

// extend makes a file longer until its disk is full.
func extend(t testing.TB, f *os.File) {
	t.Helper()
	disk, err := fsutil.DiskUsage(f.Name())
	must(t, err)
	// ext4 keeps the part of an allocation that fits. The others allocate all or nothing.
	for n := disk.All - disk.Used; n >= 64<<10; n /= 2 {
		end, err := f.Seek(0, io.SeekEnd)
		must(t, err)
		if err := fsutil.Allocate(f, end, n); !errors.Is(err, syscall.ENOSPC) {
			must(t, err)
		}
	}
	_, err = f.Seek(0, io.SeekEnd)
	must(t, err)
	for _, n := range []int{64 << 10, 512} { // the last blocks
		for err = nil; err == nil; {
			_, err = f.Write(make([]byte, n))
		}
		if !errors.Is(err, syscall.ENOSPC) {
			t.Fatal(err)
		}
	}
}

// Free removes a file of Fill, and waits until its blocks can be used again.
func Free(t testing.TB, path string) {
	t.Helper()
	err := os.Truncate(path, 0)         // a process that is just being started may hold the file
	if errors.Is(err, os.ErrNotExist) { // see Fill
		return
	}
	must(t, err)
	must(t, os.Remove(path))
	Run(t, "sync", "-f", filepath.Dir(path))
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
