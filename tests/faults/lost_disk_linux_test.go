package faults_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/long"
)

func TestIdleStoreNoticesThatItsDiskIsGone(t *testing.T) {
	long.Slow(t)
	const failed, displaced = "the file system has failed", "unmounted"
	for name, row := range map[string]struct {
		kind disktest.Kind
		lose func(t testing.TB, disk string)
		text string
	}{
		"XFS shuts down":  {disktest.XFS, disktest.ShutDown, failed},
		"ext4 shuts down": {disktest.Ext4, disktest.ShutDown, failed},
		"ext4 turns read-only": {disktest.Ext4, func(t testing.TB, disk string) {
			must(t, unix.Mount("", disk, "", unix.MS_REMOUNT, "errors=remount-ro,abort"))
		}, failed},
		"lazy unmount": {disktest.Tmpfs, func(t testing.TB, disk string) {
			must(t, unix.Unmount(disk, unix.MNT_DETACH))
		}, displaced},
		"mounted over": {disktest.Tmpfs, func(t testing.TB, disk string) {
			must(t, unix.Mount("tmpfs", disk, "tmpfs", 0, ""))
			t.Cleanup(func() { must(t, unix.Unmount(disk, unix.MNT_DETACH)) })
		}, displaced},
	} {
		for _, part := range []string{"the store", "only the log", "all but the log"} {
			t.Run(name+" under "+part, func(t *testing.T) {
				disk, other := row.kind.New(t, 64), t.TempDir()
				dir, log := filepath.Join(disk, "store"), other
				if part == "only the log" {
					dir, log = other, disk
				}
				must(t, os.MkdirAll(dir, 0o755))
				if part != "the store" {
					must(t, os.Symlink(log, layout.Store(dir).CommitLog()))
				}
				bubble.RunAlone(t, func(t *testing.T) {
					s := idleStore(t, dir, warmlog.Options{})
					row.lose(t, disk)
					time.Sleep(noticeTime)
					wantFailure(t, s, row.text)
				})
			})
		}
	}
}
