package tempdir

import (
	"os"
	"strings"
	"testing"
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
