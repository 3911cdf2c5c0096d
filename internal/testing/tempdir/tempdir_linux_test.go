package tempdir

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/testing/disktest"
)

func TestOnlyRunsWithoutTMPDIRMove(t *testing.T) {
	memory, ok := tmpfs()
	if !ok {
		t.Skip("needs a tmpfs at /dev/shm with 2 GiB free, and without noexec")
	}
	for _, row := range []struct{ chosen, want string }{{"", memory}, {"/var/tmp", "/var/tmp"}} {
		t.Setenv("TMPDIR", row.chosen)
		if InMemory(); os.TempDir() != row.want {
			t.Errorf("%+v: the temporary directory is %s", row, os.TempDir())
		}
	}
}

func TestOnDiskStaysAndIsRemoved(t *testing.T) {
	var dir string
	t.Run("moved", func(t *testing.T) {
		moved := t.TempDir()
		t.Setenv("TMPDIR", moved)
		if dir = OnDisk(t); strings.HasPrefix(dir, moved) || !strings.HasPrefix(dir, disk) {
			t.Errorf("%s is not directly in %s", dir, disk)
		}
	})
	if _, err := os.Stat(dir); !os.IsNotExist(err) {
		t.Errorf("%s is left: %v", dir, err)
	}
}

// fill writes a file of 1 MiB, and returns the usage of its disk before and after.
func fill(t *testing.T, dir string) (before, after fsutil.Usage) {
	before, err := fsutil.DiskUsage(dir)
	err = errors.Join(err, os.WriteFile(filepath.Join(dir, "filler"), make([]byte, 1<<20), 0o600))
	after, lastErr := fsutil.DiskUsage(dir)
	if err := errors.Join(err, lastErr); err != nil {
		t.Fatal(err)
	}
	return before, after
}

func TestSharedDisksStayHalfFull(t *testing.T) {
	t.Setenv("TMPDIR", "")
	InMemory()
	for _, dir := range []string{t.TempDir(), OnDisk(t)} {
		before, after := fill(t, dir)
		if before != after || after.Used*100/after.All != 50 || fsutil.Free(dir) != after.Free() {
			t.Errorf("%s: %+v, then %+v with %d free bytes", dir, before, after, fsutil.Free(dir))
		}
	}
}

func TestOwnDiskHasItsRealLevel(t *testing.T) {
	HalfFull()
	if before, after := fill(t, disktest.Tmpfs.New(t, 8)); after.Used-before.Used != 1<<20 {
		t.Errorf("%+v, then %+v", before, after)
	}
}
