package disktest_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/testing/disktest"
)

func TestCutPowerKeepsSyncedFilesOnly(t *testing.T) {
	disktest.Need(t)
	image := filepath.Join(t.TempDir(), "image")
	disktest.Format(t, image, 16)
	dir := disktest.Mount(t, image)
	synced, lost := filepath.Join(dir, "synced"), filepath.Join(dir, "lost")
	for _, path := range []string{synced, lost} {
		if err := os.WriteFile(path, []byte("text"), 0o600); err != nil {
			t.Fatal(err)
		}
		if path == synced {
			if err := fsutil.SyncEach([]string{synced, dir}); err != nil {
				t.Fatal(err)
			}
		}
	}
	// Another mount namespace has a copy of the mount.
	other := exec.Command("sleep", "1h")
	other.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	if other.Start() == nil {
		defer func() { _, _ = other.Process.Kill(), other.Wait() }()
	}
	disktest.CutPower(t, dir, image)
	if text, err := os.ReadFile(synced); string(text) != "text" {
		t.Errorf("the synced file has %q, %v", text, err)
	}
	if text, _ := os.ReadFile(lost); len(text) > 0 { // a periodic commit of the journal can save its name
		t.Errorf("the file that was not synced has %q", text)
	}
}

func TestUnmountInABubbleWaitsForAnotherProcess(t *testing.T) {
	dir := disktest.Tmpfs.New(t, 1)
	holder := exec.Command("sleep", "0.5")
	holder.Dir = dir
	if err := holder.Start(); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) { disktest.Unmount(t, dir) })
	if err := holder.Wait(); err != nil {
		t.Error(err)
	}
}

func TestFillLeavesNoBlock(t *testing.T) {
	disktest.Each(t, func(t *testing.T, kind disktest.Kind) {
		dir := kind.New(t, 16)
		write := func() error { return os.WriteFile(filepath.Join(dir, "file"), make([]byte, 8<<10), 0o600) }
		if disk, err := fsutil.DiskUsage(dir); err != nil || disk.All-disk.Used > 17<<20 {
			t.Errorf("the new disk has %+v, %v", disk, err)
		}
		filler := disktest.Fill(t, dir)
		if err := write(); !fsutil.NoSpace(err) {
			t.Errorf("a write to the full disk returned %v", err)
		}
		disktest.Free(t, filler)
		if err := write(); err != nil {
			t.Error(err)
		}
	})
}
