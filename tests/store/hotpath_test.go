package store_test

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/allocs"
	"github.com/warmlog/warmlog/internal/testing/fixtures"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// hotPulls reads resident messages all over a queue.
func hotPulls(t testing.TB, store *warmlog.Store, batch *getmessage.Batch, n int) {
	ctx := context.Background()
	for i := range n {
		req := getmessage.Request{Group: "g", Topic: "orders", QueueID: int32(i % 4), Offset: int64(i % 20), MaxMessages: 32}
		if err := store.Get(ctx, &req, batch); err != nil || len(batch.Records()) == 0 {
			t.Fatal(err, batch.Status)
		}
		batch.Release()
	}
}

func TestHotGetAllocatesNothing(t *testing.T) {
	long.WithoutRace(t)
	store := storetest.Open(t, filepath.Join(fixtures.Unpack(t, "5.3.3-clean"), "store"), warmlog.Options{})
	storetest.LockFiles(t, store.Dir())
	var batch getmessage.Batch
	hotPulls(t, store, &batch, 100) // lets the batch grow
	if n := allocs.PerCall(t, func() { hotPulls(t, store, &batch, 20) }).Objects; n != 0 {
		t.Errorf("%v allocations in 20 pulls", n)
	}
}

const hotLoopEnv = "WARMLOG_TEST_HOT_LOOP"

// TestHotLoopChild is the child process of TestHotGetMakesNoSystemCall.
func TestHotLoopChild(t *testing.T) {
	dir := os.Getenv(hotLoopEnv)
	if dir == "" {
		t.Skip("skipped by design: runs only as the child process of another test")
	}
	// The answers in the residency cache expire by the clock, which stands still here however slow the machine is.
	synctest.Test(t, func(t *testing.T) {
		runtime.LockOSThread() // strace then shows one thread
		store := storetest.Open(t, dir, warmlog.Options{})
		var batch getmessage.Batch
		hotPulls(t, store, &batch, 1000)
		// Marks in the trace. A raw system call does not involve the scheduler, which would wake other threads.
		_, _, _ = syscall.RawSyscall(syscall.SYS_GETPPID, 0, 0, 0)
		hotPulls(t, store, &batch, 20000)
		_, _, _ = syscall.RawSyscall(syscall.SYS_GETPPID, 0, 0, 0)
	})
}

// schedulerCall matches the system calls of the Go runtime when it preempts a goroutine: it waits for its own locks,
// wakes threads and the poller, and allocates a thread.
var schedulerCall = regexp.MustCompile(`^(futex|sched_yield|nanosleep)\(|^write\(\d+, "\\1(\\0){7}"|^mmap\(.*MAP_ANONYMOUS`)

func TestHotGetMakesNoSystemCall(t *testing.T) {
	if storetest.RaceDetector {
		t.Skip("needs a build without the race detector: it makes system calls of its own")
	}
	strace, err := exec.LookPath("strace")
	if err != nil {
		t.Skip("needs strace in PATH")
	}
	dir := filepath.Join(fixtures.Unpack(t, "5.3.3-clean"), "store")
	storetest.LockFiles(t, dir)
	trace := filepath.Join(t.TempDir(), "trace")
	cmd := exec.Command(strace, "-f", "-o", trace, os.Args[0], "-test.run=^TestHotLoopChild$")
	// Excludes signals and collections of the Go runtime.
	cmd.Env = append(os.Environ(), hotLoopEnv+"="+dir, "GODEBUG=asyncpreemptoff=1", "GOGC=off")
	if out, err := cmd.CombinedOutput(); err != nil {
		if strings.Contains(string(out), "ptrace") {
			t.Skipf("needs permission to use ptrace: %s", out)
		}
		t.Fatalf("%v: %s", err, out)
	}
	f, err := os.Open(trace)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	thread, marks := "", 0
	var between []string
	scheduled := 0
	for s := bufio.NewScanner(f); s.Scan(); {
		id, call, _ := strings.Cut(s.Text(), " ")
		call = strings.TrimSpace(call)
		if strings.HasPrefix(call, "getppid(") {
			thread = id
			marks++
			continue
		}
		switch {
		case marks != 1 || id != thread || strings.HasPrefix(call, "<..."): // a resumed line is not another call
		case strings.HasPrefix(call, "clock_gettime("): // by the Go runtime, on some virtual machines
		case schedulerCall.MatchString(call):
			scheduled++
		default:
			between = append(between, call)
		}
	}
	if marks != 2 {
		t.Fatalf("%d marks in the trace", marks)
	}
	if scheduled > 200 {
		t.Errorf("%d calls of the scheduler in 20000 pulls: more than preemption explains", scheduled)
	}
	if len(between) != 0 {
		t.Errorf("%d system calls in 20000 pulls: %s", len(between), fmt.Sprint(between[:min(len(between), 5)]))
	}
}
