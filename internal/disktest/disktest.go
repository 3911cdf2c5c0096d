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
	"time"

	"golang.org/x/sys/unix"

	"github.com/warmlog/warmlog/internal/fsutil"
)

// New formats and mounts a disk until the end of the test, and returns its mount point. It skips the test without
// the permission or the tools for that.
func New(t testing.TB, megabytes int64) string {
	t.Helper()
	Need(t)
	image := filepath.Join(t.TempDir(), "image")
	Format(t, image, megabytes)
	return Mount(t, image)
}

// Need skips the test if file systems cannot be created and mounted.
func Need(t testing.TB) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	for _, name := range []string{"mkfs.ext4", "mount", "umount", "fsfreeze"} {
		if _, err := exec.LookPath(name); err != nil {
			t.Skip("needs " + name + " in PATH")
		}
	}
}

// Format creates an image file with an ext4 file system.
func Format(t testing.TB, path string, megabytes int64) {
	t.Helper()
	must(t, os.WriteFile(path, nil, 0o600))
	must(t, os.Truncate(path, megabytes<<20))
	Run(t, "mkfs.ext4", "-q", "-m", "0", path)
}

// Mount mounts an image until the end of the test, and returns the mount point.
func Mount(t testing.TB, image string) string {
	t.Helper()
	dir := t.TempDir()
	if out, err := exec.Command("mount", "-o", "loop", image, dir).CombinedOutput(); err != nil {
		t.Skipf("needs permission to mount loop devices: %v: %s", err, out)
	}
	t.Cleanup(func() {
		if err := unmount(dir); err != nil && !errors.Is(err, unix.EINVAL) { // EINVAL: not mounted
			t.Errorf("umount %s: %v", dir, err)
			_ = exec.Command("umount", "-l", dir).Run()
		}
	})
	return dir
}

// CutPower removes everything that was not synced from a mounted image. No process may have open files on it.
func CutPower(t testing.TB, dir, image string) {
	t.Helper()
	f, err := os.Open(dir)
	must(t, err)
	const shutdown, dropJournal = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH
	err = unix.IoctlSetPointerInt(int(f.Fd()), shutdown, dropJournal)
	must(t, errors.Join(err, f.Close()))
	Unmount(t, dir)
	Run(t, "mount", "-o", "loop", image, dir)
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
		time.Sleep(10 * time.Millisecond)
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
func Fill(t testing.TB, dir string) string {
	t.Helper()
	f, err := os.OpenFile(filepath.Join(dir, "filler"), os.O_RDWR|os.O_CREATE, 0o600)
	must(t, err)
	defer f.Close()
	disk, err := fsutil.DiskUsage(dir)
	must(t, err)
	if err := fsutil.Allocate(f, 0, disk.All); !errors.Is(err, syscall.ENOSPC) { // ext4 keeps the part that fits
		must(t, err)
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
	return f.Name()
}

// Free removes a file of Fill. ext4 reuses its blocks only after the next commit of the journal.
func Free(t testing.TB, path string) {
	t.Helper()
	must(t, os.Truncate(path, 0)) // a process that is just being started may hold the file
	must(t, os.Remove(path))
	must(t, fsutil.SyncEach([]string{filepath.Dir(path)}))
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
