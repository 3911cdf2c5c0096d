package faults_test

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

const writerVariable = "WARMLOG_TEST_WRITER"

// TestFollowChild is the child process. It writes a store, as a broker does, until it is killed.
func TestFollowChild(t *testing.T) {
	dir := os.Getenv(writerVariable)
	if dir == "" {
		t.Skip("skipped by design: runs only as the child process of another test")
	}
	s := storetest.New(t, dir, storetest.Options{SegmentSize: 1 << 16, QueueFileSize: 20 * 200, Premake: true, Pieces: 97})
	must(t, os.WriteFile(s.Paths.Abort(), []byte(fmt.Sprint(os.Getpid())), 0o644))
	takeLock(t, s.Paths.Lock())
	for n := 0; ; n++ {
		s.Add("orders", int32(n%4), n*37%500)
		s.Flush()
	}
}

// A writing process is killed at a random moment. A store that followed it has exactly the messages that a newly
// opened store finds.
func TestFollowAnotherProcess(t *testing.T) {
	for round := range 3 {
		dir := t.TempDir()
		child := exec.Command(os.Args[0], "-test.run", "^TestFollowChild$")
		child.Env = append(os.Environ(), writerVariable+"="+dir)
		must(t, child.Start())
		var store *warmlog.Store
		t.Cleanup(func() { _ = child.Process.Kill() })
		storetest.Await(t, "the first segment", func() bool {
			files, _ := os.ReadDir(dir + "/commitlog")
			return len(files) > 0
		})
		store = storetest.Open(t, dir, warmlog.Options{})
		consumers := make([]tailConsumer, 4)
		kill := time.Now().Add(time.Duration(200+100*round) * time.Millisecond)
		for some := false; !t.Failed() && (!some || time.Now().Before(kill)); {
			some = true
			for id := range consumers {
				c := &consumers[id]
				c.store, c.topic, c.id = store, "orders", int32(id)
				if err := c.poll(); err != nil {
					t.Errorf("round %d: %v", round, err)
				}
				some = some && c.next >= 10
			}
		}
		must(t, child.Process.Signal(syscall.SIGKILL))
		_ = child.Wait()
		after := storetest.Open(t, dir, warmlog.Options{})
		for id := range consumers {
			c := &consumers[id]
			got := storetest.Drain(t, after, "orders", int32(id), 0)
			waitfor.AtLeast(t, "the store to follow to the end", int64(len(got.Offsets)), func() int64 {
				must(t, c.poll())
				return c.next
			})
			if int64(len(got.Offsets)) != c.next || len(got.Corrupt) > 0 {
				t.Errorf("round %d: orders/%d: the following store saw %d messages, a new one has %d; corrupt %v", round, id, c.next, len(got.Offsets), got.Corrupt)
			}
			c.batch.Release()
		}
		storetest.Sound(t, after) // the kill can leave a new queue file without its size
	}
}
