package crash_test

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/disktest"
)

// The device fails during appends, because the file system below its image is full. Every producer gets the
// error. All messages that were acknowledged as Flushed are there when the device works again, before and after
// a new mount.
//
// One case is not covered: a Written store that is opened and closed between the failure and the new mount. It
// rewrites nothing, so it relies on pages that the kernel wrongly treats as clean.
func TestFailingDeviceKeepsFlushedMessages(t *testing.T) {
	t.Parallel()
	for _, row := range []struct{ flushed, before bool }{{true, false}, {true, true}, {false, false}} {
		t.Run(fmt.Sprintf("flushed %v before %v", row.flushed, row.before), func(t *testing.T) {
			t.Parallel() // waits for the disk most of the time
			d := newDisk(t, 96)
			d.bypassPageCache(t)
			p := plan{Dir: filepath.Join(d.dir, "store"), Flushed: row.flushed}
			var j journal
			c := j.start(t, p)
			j.awaitAcks(c, 1)
			ballast := disktest.Fill(t, d.outer)
			if err := j.finish(c); err != nil {
				t.Errorf("the child: %v\n%.3000s", err, c.output.String())
			}
			acks := j.acked(true)
			t.Logf("%d acknowledged, then %.400q", len(acks), j.errors)
			if !strings.Contains(strings.Join(j.errors, "\n"), warmlog.ErrFailed.Error()) {
				t.Error("no error was reported")
			}
			disktest.Free(t, ballast)
			if row.before {
				if s, err := warmlog.Open(p.Dir, p.options()); err == nil {
					checkStore(t, s, acks)
					// The kernel may report an earlier lost write only now. The store is then left as after a crash.
					if err := s.Close(); err != nil && !strings.Contains(err.Error(), syscall.ENOSPC.Error()) && !strings.Contains(err.Error(), syscall.EIO.Error()) {
						t.Error(err)
					}
				} else {
					t.Logf("open: %v", err) // ext4 may have remounted read-only
				}
			}
			disktest.Unmount(t, d.dir)
			disktest.Run(t, "mount", "-o", "loop", d.image, d.dir)
			reopen(t, p, acks)
		})
	}
}

// bypassPageCache makes the loop device bypass the page cache of the lower file system. Otherwise a lost write is
// reported to only one of two concurrent syncs, which no real disk does.
func (d *disk) bypassPageCache(t *testing.T) {
	t.Helper()
	device, err := exec.Command("losetup", "-n", "-O", "NAME", "-j", d.image).Output()
	if err == nil {
		err = exec.Command("losetup", "--direct-io=on", strings.TrimSpace(string(device))).Run()
	}
	if err != nil {
		t.Skip("needs a loop device with direct I/O:", err)
	}
}
