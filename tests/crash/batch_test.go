package crash_test

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

const (
	batchDirEnv = "WARMLOG_BATCH_DIR"
	// batchHalf is the number of messages that a batch has in each of its two queues.
	batchHalf = 30
	// maxKillDelay is about the time of a few batches.
	maxKillDelay = 3 * time.Millisecond
)

// A batch takes more than half of a segment, so most span two, and are written by two system calls.
var batchOptions = warmlog.Options{SegmentSize: 1 << 20, QueueFileSize: 20 << 10, NoIndex: true}

func TestBatchChild(t *testing.T) {
	dir := os.Getenv(batchDirEnv)
	if dir == "" {
		t.Skip("skipped by design: the body of a child process")
	}
	s := storetest.Create(t, dir, batchOptions)
	var batch []*message.Message
	for i := range int32(2 * batchHalf) {
		batch = append(batch, &message.Message{Topic: "orders", QueueID: i % 2, Body: make([]byte, 15_000)})
	}
	for range 200 {
		_, err := s.Put(t.Context(), warmlog.PutOptions{Durability: warmlog.Written}, batch...)
		must(t, err)
		fmt.Println("appended")
	}
}

func TestKillKeepsAllOfBatchOrNone(t *testing.T) {
	t.Parallel()
	rng := storetest.Chance(t)
	for range storetest.Rounds(10) {
		dir := t.TempDir()
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestBatchChild$")
		child.Env = append(os.Environ(), batchDirEnv+"="+dir)
		out, err := child.StdoutPipe()
		must(t, err)
		must(t, child.Start())
		acked, killAt := int64(0), 1+rng.Int64N(4)
		waitfor.Return(t, "the end of the child", func() {
			for lines := bufio.NewScanner(out); lines.Scan() && lines.Text() == "appended"; {
				acked++
				if acked == killAt {
					// The delay places the kill within a later batch.
					time.Sleep(time.Duration(rng.Int64N(int64(maxKillDelay))))
					_ = child.Process.Kill() // it may have ended
				}
			}
			_ = child.Wait() // the error is the signal
		})
		s := storetest.Create(t, dir, batchOptions)
		_, first, err := s.QueueBounds(t.Context(), "orders", 0)
		must(t, err)
		_, second, err := s.QueueBounds(t.Context(), "orders", 1)
		must(t, err)
		if first != second || first%batchHalf != 0 || first < acked*batchHalf {
			t.Fatalf("after %d acknowledged batches the queues end at %d and %d", acked, first, second)
		}
		must(t, s.Close())
	}
}
