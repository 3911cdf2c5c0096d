package disktest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// NewWithInodes mounts a tmpfs or an ext4 of 64 MiB that has about n inodes: see [Kind.New].
func (k Kind) NewWithInodes(t testing.TB, n int) string {
	t.Helper()
	Need(t)
	if k == Tmpfs {
		return mount(t, "tmpfs", "-t", "tmpfs", "-o", fmt.Sprint("size=64m,nr_inodes=", n), "tmpfs")
	}
	image := filepath.Join(t.TempDir(), "image")
	Run(t, "mkfs.ext4", "-q", "-m", "0", "-N", fmt.Sprint(n), image, "64m")
	return Mount(t, image)
}

// FillInodes creates empty files in a directory until its disk has no free inode.
func FillInodes(t testing.TB, dir string) {
	t.Helper()
	for {
		f, err := os.CreateTemp(dir, "filler")
		if errors.Is(err, syscall.ENOSPC) {
			return
		}
		must(t, err)
		must(t, f.Close())
	}
}

// Overlay mounts an overlayfs whose layers are in a directory until the end of the test, and returns its mount point.
func Overlay(t testing.TB, dir string) string {
	t.Helper()
	for _, name := range []string{"lower", "upper", "work"} {
		must(t, os.Mkdir(filepath.Join(dir, name), 0o755))
	}
	layers := fmt.Sprintf("lowerdir=%[1]s/lower,upperdir=%[1]s/upper,workdir=%[1]s/work", dir)
	return mount(t, "overlayfs", "-t", "overlay", "-o", layers, "overlay")
}
