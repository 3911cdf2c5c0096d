// Package tempdir moves the temporary directories of short tests to a tmpfs.
//
// Most tests create stores, sync them and delete them again. On a disk, the kernel takes more than half of their
// processor time, and they wait for the device. A run without -short stays on the disk, so every test still meets a
// disk's file system in ./check.
package tempdir

import (
	"flag"
	"os"
	"testing"
)

// disk is the directory of temporary files before InMemory.
var disk = os.TempDir()

// InMemory makes [testing.T.TempDir] use a tmpfs in a run with -short. TestMain calls it. It changes nothing if TMPDIR
// is set, or if the machine has no tmpfs with enough space.
func InMemory() {
	if !flag.Parsed() {
		flag.Parse()
	}
	if !testing.Short() || os.Getenv("TMPDIR") != "" {
		return
	}
	if dir, ok := tmpfs(); ok {
		_ = os.Setenv("TMPDIR", dir) // fails only for an invalid name
	}
}

// OnDisk returns a directory like [testing.T.TempDir] that InMemory does not move. It is for a test that evicts pages,
// which a tmpfs cannot, or that needs a file system of which some percent are used.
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
