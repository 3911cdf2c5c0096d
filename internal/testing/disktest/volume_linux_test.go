package disktest

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestVolumeCountsWritesAndLeavesNothingBehind(t *testing.T) {
	var dir string
	t.Run("mounted", func(t *testing.T) {
		v := NewVolume(t)
		dir = filepath.Dir(v.Dir)
		v.Limit(t, Limits{Requests: 3000, Bytes: 100 << 20})
		_, before := Transferred(t, v.Dir)
		must(t, os.WriteFile(filepath.Join(v.Dir, "file"), make([]byte, 1<<20), 0o600))
		Sync(t, v.Dir)
		if _, after := Transferred(t, v.Dir); after-before < 1<<20 {
			t.Errorf("the device has written %d bytes for a file of 1 MiB", after-before)
		}
	})
	if dir == "" {
		t.Skip("skipped by design: the subtest names what it needs")
	}
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("%s is left: %v", dir, err)
	}
	loops, err := filepath.Glob("/sys/block/loop*/loop/backing_file")
	must(t, err)
	for _, list := range append(loops, "/proc/self/mounts") {
		text, _ := os.ReadFile(list) // other tests remove their devices meanwhile
		if strings.Contains(string(text), dir) {
			t.Errorf("%s still names %s", list, dir)
		}
	}
}
