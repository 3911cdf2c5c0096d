package crash_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unsafe"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"golang.org/x/sys/unix"
)

// quotaUser is an unused user ID.
const quotaUser = 54321

// quotaDisk mounts an ext4 file system with user quotas that all users can write to.
func quotaDisk(t *testing.T) string {
	t.Helper()
	disktest.Need(t)
	image := filepath.Join(t.TempDir(), "image")
	must(t, os.WriteFile(image, nil, 0o600))
	must(t, os.Truncate(image, 96<<20))
	disktest.Run(t, "mkfs.ext4", "-q", "-m", "0", "-O", "quota", "-E", "quotatype=usrquota", image)
	dir := t.TempDir()
	if out, err := exec.Command("mount", "-o", "loop,usrquota", image, dir).CombinedOutput(); err != nil {
		t.Skipf("needs a kernel with quotas (CONFIG_QFMT_V2): %v: %s", err, out)
	}
	t.Cleanup(func() { disktest.Unmount(t, dir) })
	must(t, os.Chmod(dir, 0o777))
	must(t, os.Chmod(filepath.Dir(dir), 0o755)) // the test's directory is private to root
	return dir
}

// setQuota sets the block limit of quotaUser in KiB; 0: no limit.
func setQuota(t *testing.T, dir string, kib uint64) {
	t.Helper()
	const setQuota, limits = 0x800008 << 8, 1 // Q_SETQUOTA of USRQUOTA, QIF_BLIMITS
	q := struct {                             // the kernel's struct if_dqblk
		hard, soft, space, inodesHard, inodesSoft, inodes, time, inodeTime uint64
		valid                                                              uint32
	}{hard: kib, valid: limits}
	f, err := os.Open(dir)
	must(t, err)
	defer f.Close()
	if _, _, errno := unix.Syscall6(unix.SYS_QUOTACTL_FD, f.Fd(), setQuota, quotaUser, uintptr(unsafe.Pointer(&q)), 0, 0); errno == unix.ENOSYS {
		t.Skip("needs a kernel with quotactl_fd")
	} else if errno != 0 {
		t.Fatal("quotactl_fd: ", errno)
	}
}

func init() { jobs["quota"] = quotaJob }

// quotaJob appends until the quota is exhausted and waits until space is available, p.Messages times. Then it
// exhausts the quota again and waits to be killed.
func quotaJob(t *testing.T, p *plan, s *warmlog.Store, report func(string, ...any)) {
	ctx, off := context.Background(), int64(0)
	log := layout.Store(p.Dir).CommitLog()
	some := func() error {
		ms := make([]*message.Message, 20)
		for i := range ms {
			ms[i] = crashMessage(0, off+int64(i))
		}
		rs, err := s.Put(ctx, warmlog.PutOptions{}, ms...)
		for _, r := range rs {
			report("A 0 %d %d 1", r.QueueOffset, r.PhysicalOffset)
		}
		off += int64(len(rs))
		return err
	}
	must(t, some())
	must(t, s.Dispatch(ctx))
	must(t, s.Checkpoint(ctx)) // creates a queue file
	for round := range p.Messages + 1 {
		var err error
		for err == nil {
			err = some()
		}
		if !errors.Is(err, warmlog.ErrNoSpace) || !errors.Is(err, unix.EDQUOT) || !strings.Contains(err.Error(), p.Dir) {
			report("X round %d: refused: %v", round, err)
		}
		is := func(c warmlog.Condition) bool { return c.Name == warmlog.NoSpace && c.Path == log && !c.Refuses }
		if st := s.Stats(); !slices.ContainsFunc(st.Conditions, is) || !errors.Is(s.Health(), warmlog.ErrNoSpace) {
			report("X round %d: conditions: %+v; health: %v", round, st.Conditions, s.Health())
		}
		must(t, s.Dispatch(ctx))
		if n := len(storetest.Drain(t, s, crashTopic, 0, 0).Offsets); int64(n) != off {
			report("X round %d: %d of %d messages are read", round, n, off)
		}
		if err := s.Checkpoint(ctx); err != nil && !errors.Is(err, unix.EDQUOT) {
			report("X round %d: checkpoint: %v", round, err)
		}
		report("N refused")
		waitfor.State(t, "free space", func() (string, bool) {
			if _, err := s.Retain(ctx); err != nil { // measures the free space
				report("X round %d: retain: %v", round, err)
			}
			health := s.Health()
			return fmt.Sprint(health), !errors.Is(health, warmlog.ErrNoSpace)
		})
	}
}

// The user's quota is exhausted on a disk with free space. The store behaves as on a full disk. When the quota
// is raised, appends resume without a restart, and all acknowledged messages are there.
func TestAppendsResumeAfterQuotaIsRaised(t *testing.T) {
	t.Parallel()
	for _, flushed := range []bool{false, true} {
		t.Run(fmt.Sprint("flushed ", flushed), func(t *testing.T) {
			const rounds = 3
			dir := quotaDisk(t)
			setQuota(t, dir, 8<<10)
			p := plan{Dir: filepath.Join(dir, "store"), Flushed: flushed, SegmentSize: 1 << 20, Job: "quota", Messages: rounds, User: quotaUser}
			var j journal
			c := j.start(t, p)
			for n := range rounds + 1 {
				waitfor.AtLeast(t, "refusals", n+1, func() int {
					j.mu.Lock()
					defer j.mu.Unlock()
					j.mustRun(c)
					return len(j.notes)
				})
				if n < rounds {
					setQuota(t, dir, uint64(8+4*(n+1))<<10)
				}
			}
			j.kill(c)
			acks := j.acked(false)
			// The killed store opens for writing with an exhausted quota.
			open := p
			open.Job = "open"
			must(t, j.finish(j.start(t, open)))
			for _, err := range j.errors {
				if strings.HasPrefix(err, "open: ") || !strings.Contains(err, unix.EDQUOT.Error()) {
					t.Errorf("open with an exhausted quota: %s", err)
				}
			}
			setQuota(t, dir, 0)
			p.User = 0
			reopen(t, p, acks)
		})
	}
}
