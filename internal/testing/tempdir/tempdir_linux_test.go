package tempdir

import (
	"flag"
	"os"
	"strings"
	"testing"
)

func TestOnlyShortRunsWithoutTMPDIRMove(t *testing.T) {
	memory, ok := tmpfs()
	if !ok {
		t.Skip("needs a tmpfs at /dev/shm with 2 GiB free")
	}
	short := flag.Lookup("test.short").Value
	defer func(was string) { _ = short.Set(was) }(short.String()) // a value that the flag has printed
	for _, row := range []struct{ short, chosen, want string }{
		{"true", "", memory},
		{"true", "/var/tmp", "/var/tmp"},
		{"false", "", "/tmp"},
	} {
		t.Setenv("TMPDIR", row.chosen)
		if err := short.Set(row.short); err != nil {
			t.Fatal(err)
		}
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
