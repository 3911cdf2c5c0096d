package crash_test

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// The power is cut at random moments during appends, also after a kill and a restart. All messages that were
// acknowledged as Flushed are there, no record is torn, and no queue has a gap.
func TestPowerCutKeepsFlushedMessages(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		name            string
		flushed, anyhow bool
	}{
		{"flushed", true, false},
		{"flushed, written back in any order", true, true},
		{"written", false, false},
		{"written, written back in any order", false, true},
	} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel() // waits for its disk most of the time
			rng := storetest.Chance(t)
			d := newDisk(t, 192)
			p := plan{Dir: filepath.Join(d.dir, "store"), Flushed: row.flushed, Pause: 500}
			var j journal
			for round := range storetest.Rounds(3) {
				if round > 0 && round%8 == 0 { // the disk is small
					j = journal{}
					must(t, os.RemoveAll(p.Dir))
				}
				c := j.start(t, p)
				j.awaitStage(c, "the open store", j.opened)
				end := time.Now().Add(time.Duration(rng.IntN(700)) * time.Millisecond)
				for time.Now().Before(end) {
					time.Sleep(10 * time.Millisecond)
					if row.anyhow {
						syncNewest(p.Dir)
					}
				}
				acks := j.acked(true)
				image := d.cut(t)
				time.Sleep(time.Duration(rng.IntN(50)) * time.Millisecond)
				j.kill(c)
				for _, err := range j.errors {
					t.Errorf("round %d: the child: %s", round, err)
				}
				t.Logf("round %d", round)
				after := p
				dir := disktest.Mount(t, image)
				after.Dir = filepath.Join(dir, "store")
				if _, err := os.Stat(after.Dir); err == nil || len(acks) > 0 {
					reopen(t, after, acks)
				}
				if t.Failed() {
					keep := filepath.Join(os.TempDir(), "warmlog-cut-image")
					t.Fatalf("the image: %s: %v", keep, os.Rename(image, keep))
				}
				disktest.Unmount(t, dir)
				must(t, os.Remove(image))
			}
		})
	}
}

// syncNewest syncs the newest segment before older ones, as kernel writeback may do.
func syncNewest(dir string) {
	segments, _ := filepath.Glob(filepath.Join(dir, "commitlog", "*"))
	if len(segments) == 0 {
		return
	}
	if f, err := os.Open(slices.Max(segments)); err == nil {
		_ = f.Sync()
		_ = f.Close()
	}
}

// After a failed sync the kernel treats pages as clean that are not on disk. The recovery of a killed Flushed
// store therefore rewrites the tail. The test zeroes the disk blocks below cached files, and expects all
// messages after a later power cut, even if recovery itself was killed.
func TestRecoveryRewritesUnsyncedTail(t *testing.T) {
	t.Parallel()
	for _, row := range []struct{ messages, kills int }{{300, 0}, {3000, 2}} {
		t.Run(fmt.Sprint("kills ", row.kills), func(t *testing.T) {
			t.Parallel()
			d := newDisk(t, 96)
			// Many producers need few syncs: the kill must precede the first checkpoint, after 10 s.
			p := plan{Dir: filepath.Join(d.dir, "store"), Flushed: true, Queues: 48}
			var j journal
			c := j.start(t, p)
			j.awaitAcks(c, row.messages)
			j.kill(c)
			acks := j.acked(true)
			segments, err := filepath.Glob(filepath.Join(p.Dir, "commitlog", "*"))
			must(t, err)
			for _, path := range segments {
				d.zeroBlocks(t, path)
			}
			for n := range row.kills { // once during reads, once during writes
				killed := p
				killed.Messages, killed.DieIn, killed.DieAt = -1, [...]string{"reading", "rewriting"}[n%2], [...]int64{5 << 18, 300_000}[n%2]
				var j journal
				c := j.start(t, killed)
				waitfor.Receive(t, "the end of the child", j.ended)
				j.kill(c)
				if j.finished || len(j.errors) > 0 {
					t.Errorf("recovery %d was not killed: %v", n, j.errors)
				}
			}
			reopen(t, p, acks)
			p.Dir = filepath.Join(disktest.Mount(t, d.cut(t)), "store")
			reopen(t, p, acks)
		})
	}
}

// zeroBlocks zeroes the disk blocks of a file, but not its pages in the page cache.
func (d *disk) zeroBlocks(t *testing.T, path string) {
	t.Helper()
	storetest.LockFile(t, path) // the pages become the only copy
	out, err := exec.Command("filefrag", "-v", "-b1024", path).Output()
	if err != nil {
		t.Skip("needs filefrag in PATH:", err)
	}
	image, err := os.OpenFile(d.image, os.O_WRONLY, 0)
	must(t, err)
	defer image.Close()
	lost := 0
	for in := bufio.NewScanner(bytes.NewReader(out)); in.Scan(); {
		var n, from, to, first, last, length int64
		if _, err := fmt.Sscanf(in.Text(), "%d: %d.. %d: %d.. %d: %d:", &n, &from, &to, &first, &last, &length); err == nil {
			_, err := image.WriteAt(make([]byte, length<<10), first<<10)
			must(t, err)
			lost++
		}
	}
	if lost == 0 {
		t.Fatalf("no blocks: %s", out)
	}
}

// The power is cut after one of the system calls of a start-over. The history is then in the log or in quarantine.
func TestPowerCutDuringAStartOverKeepsTheHistory(t *testing.T) {
	t.Parallel()
	rng, step := storetest.Chance(t), killedSteps["start over with history"]
	d := newDisk(t, 64)
	for range storetest.Rounds(3) {
		p, n := step.plan, 1+rng.IntN(step.calls)
		p.Dir = filepath.Join(d.dir, "store")
		must(t, os.RemoveAll(p.Dir))
		step.prepare(t, &p)
		disktest.Sync(t, d.dir)
		new(journal).killAfter(t, p, n)
		dir := disktest.Mount(t, d.cut(t))
		p.Dir = filepath.Join(dir, "store")
		reopen(t, p, nil, func(s *warmlog.Store) { step.check(t, &p, s) })
		if t.Failed() {
			t.Fatalf("after call %d", n)
		}
		disktest.Unmount(t, dir)
	}
}
