//go:build linux || darwin

package disktest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/testing/long"
)

// Kind is a type of file system.
type Kind string

const (
	Ext4  Kind = "ext4"
	XFS   Kind = "xfs"
	Btrfs Kind = "btrfs"
	Tmpfs Kind = "tmpfs"
)

// Kinds are all kinds.
var Kinds = []Kind{Ext4, XFS, Btrfs, Tmpfs}

// Each runs a parallel subtest for each kind.
func Each(t *testing.T, test func(t *testing.T, kind Kind)) {
	for _, kind := range Kinds {
		t.Run(string(kind), func(t *testing.T) {
			t.Parallel()
			test(t, kind)
		})
	}
}

// EachSlow is [Each] for a test that takes seconds. It leaves XFS and btrfs to ./check --strict.
func EachSlow(t *testing.T, test func(t *testing.T, kind Kind)) {
	Each(t, func(t *testing.T, kind Kind) {
		if kind == XFS || kind == Btrfs {
			long.Strict(t)
		}
		test(t, kind)
	})
}

// New mounts a new disk until the end of the test, and returns its mount point. It skips the test if the machine lacks
// the permission, the tools or the file system.
//
// XFS and btrfs have a minimum size. On a smaller disk, a file named ballast takes the difference: it counts as used.
func (k Kind) New(t testing.TB, megabytes int64) string {
	t.Helper()
	Need(t)
	if k == Tmpfs {
		return mount(t, "tmpfs", "-t", "tmpfs", "-o", "size="+strconv.FormatInt(megabytes, 10)+"m", "tmpfs")
	}
	image := filepath.Join(t.TempDir(), "image")
	k.Format(t, image, max(megabytes, k.MinMegabytes()))
	dir := mount(t, string(k)+" on loop devices", "-o", "loop", image)
	if megabytes < k.MinMegabytes() {
		addBallast(t, dir, megabytes<<20)
	}
	return dir
}

// MinMegabytes returns the size of the smallest image.
func (k Kind) MinMegabytes() int64 {
	switch k {
	case XFS:
		return 300
	case Btrfs:
		return 128
	}
	return 0
}

// Format creates a sparse image file with a file system, for [Mount]. Tmpfs has no image.
func (k Kind) Format(t testing.TB, path string, megabytes int64) {
	t.Helper()
	tool := "mkfs." + string(k)
	if _, err := exec.LookPath(tool); err != nil {
		t.Skip("needs " + tool + " in PATH")
	}
	must(t, os.WriteFile(path, nil, 0o600))
	must(t, os.Truncate(path, megabytes<<20))
	if k == Ext4 {
		Run(t, tool, "-q", "-m", "0", path)
	} else {
		Run(t, tool, "-q", path)
	}
}

// addBallast allocates all but some bytes of the free space of a disk.
func addBallast(t testing.TB, dir string, free int64) {
	t.Helper()
	f, err := os.Create(filepath.Join(dir, "ballast"))
	must(t, err)
	defer f.Close()
	disk, err := fsutil.DiskUsage(dir)
	must(t, err)
	if n := disk.All - disk.Used - free; n > 0 {
		must(t, fsutil.Allocate(f, 0, n))
		must(t, f.Sync())
	}
}
