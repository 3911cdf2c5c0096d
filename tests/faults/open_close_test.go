package faults_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/offline"
	"golang.org/x/sys/unix"
)

// Open waits for the lock of another store up to LockWait or the end of its context. The error names the holder.
func TestOpenWaitsForLock(t *testing.T) {
	dir := t.TempDir()
	first := storetest.Create(t, dir, warmlog.Options{})
	holder := fmt.Sprintf("process %d on ", os.Getpid())
	_, err := warmlog.Open(dir, warmlog.Options{})
	if !errors.Is(err, warmlog.ErrInUse) || !strings.Contains(err.Error(), holder) {
		t.Errorf("no wait: %v", err)
	}
	_, err = warmlog.Open(dir, warmlog.Options{LockWait: 10 * time.Millisecond})
	if !errors.Is(err, warmlog.ErrInUse) || !strings.Contains(err.Error(), holder) || !strings.Contains(err.Error(), "waited 10ms") {
		t.Errorf("a short wait: %v", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	_, err = warmlog.OpenContext(ctx, dir, warmlog.Options{LockWait: time.Hour, Events: warmlog.Events{Progress: func(warmlog.Progress) { cancel() }}})
	if !errors.Is(err, context.Canceled) || !errors.Is(err, warmlog.ErrInUse) {
		t.Errorf("a wait that ends: %v", err)
	}
	waits := make(chan string, 1)
	opened := make(chan *warmlog.Store)
	go func() {
		s, err := warmlog.Open(dir, warmlog.Options{LockWait: time.Hour, Events: warmlog.Events{Progress: func(p warmlog.Progress) {
			select {
			case waits <- p.Phase:
			default:
			}
		}}})
		if err != nil {
			t.Error(err)
		}
		opened <- s
	}()
	if phase := waitfor.Receive(t, "the report of the wait", waits); !strings.Contains(phase, holder) {
		t.Error(phase)
	}
	must(t, first.Close())
	second := waitfor.Receive(t, "the second Open", opened)
	storetest.Append(t, second, "orders", 0, 0, 1)
	must(t, second.Close())
}

// Close returns when its context ends, and reports what it waited for: the callback of an append. The abort
// marker stays until Close has completed in the background.
func TestCloseEndsWithContext(t *testing.T) {
	dir := t.TempDir()
	var steps []string
	s := storetest.Create(t, dir, warmlog.Options{Durability: warmlog.Flushed, Events: warmlog.Events{Closing: func(step string) { steps = append(steps, step) }}})
	called, release := make(chan struct{}), make(chan struct{})
	parts.Of(s).AppendAsync(storetest.Message("orders", 0, 0, 100), false, func(_ parts.Appended, err error) {
		if err != nil {
			t.Error(err)
		}
		close(called)
		<-release
	})
	waitfor.Receive(t, "the callback", called)
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if err := s.CloseContext(ctx); !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "background work") {
		t.Errorf("close: %v", err)
	}
	storetest.Await(t, "background work of Close", func() bool {
		all := make([]byte, 1<<20)
		return strings.Contains(string(all[:runtime.Stack(all, true)]), "sync.(*WaitGroup).Wait")
	})
	if _, err := os.Stat(layout.Store(dir).Abort()); err != nil {
		t.Errorf("no abort marker: %v", err)
	}
	if _, err := s.Append(context.Background(), &message.Message{Topic: "orders"}); !errors.Is(err, warmlog.ErrClosed) {
		t.Error(err)
	}
	close(release)
	after, err := warmlog.Open(dir, warmlog.Options{LockWait: time.Hour}) // until Close has completed
	must(t, err)
	if info, err := offline.Inspect(context.Background(), after); err != nil || !info.Clean {
		t.Errorf("not closed cleanly: %v", err)
	}
	must(t, after.Close())
	for _, want := range []string{"background", "under way", "the log, ", "queues and index"} {
		if !slices.ContainsFunc(steps, func(s string) bool { return strings.Contains(s, want) }) {
			t.Errorf("no %q in %q", want, steps)
		}
	}
}

const lockVariable = "WARMLOG_TEST_LOCK"

// TestLockChild is the child process. It takes the lock of a store, as a RocketMQ broker does.
func TestLockChild(t *testing.T) {
	path := os.Getenv(lockVariable)
	if path == "" {
		t.Skip("skipped by design: runs only as the child process of another test")
	}
	takeLock(t, path)
	fmt.Println("locked")
	_, _ = io.Copy(io.Discard, os.Stdin) // until the parent closes the pipe
}

// takeLock locks a store until the end of the test.
func takeLock(t *testing.T, path string) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o644)
	must(t, err)
	t.Cleanup(func() { f.Close() })
	lock := unix.Flock_t{Type: unix.F_WRLCK, Whence: io.SeekStart, Len: 1}
	must(t, unix.FcntlFlock(f.Fd(), unix.F_SETLK, &lock))
}

// lockedByAnother locks a store in a child process until release is called or the test ends.
func lockedByAnother(t *testing.T, path string) (pid int, release func()) {
	t.Helper()
	child := exec.Command(os.Args[0], "-test.run", "^TestLockChild$", "-test.v")
	child.Env = append(os.Environ(), lockVariable+"="+path)
	in, err := child.StdinPipe()
	must(t, err)
	out, err := child.StdoutPipe()
	must(t, err)
	must(t, child.Start())
	release = sync.OnceFunc(func() { in.Close(); _ = child.Wait() })
	t.Cleanup(release)
	var locked bool
	waitfor.Return(t, "the lock of the child", func() { locked = readUntil(out, "locked") })
	if !locked {
		t.Fatal("another process cannot take the lock")
	}
	return child.Process.Pid, release
}

// A read-only store takes no lock: another process can take it. The store reports the holder, and reads do not
// release the lock.
func TestReadOnlyStoreTakesNoLock(t *testing.T) {
	s := fiveSegments(t)
	s.Kill()
	store := storetest.Open(t, s.Dir(), warmlog.Options{})
	must(t, readAll(t, s.Dir(), warmlog.Options{}))
	locker, release := lockedByAnother(t, s.Paths.Lock())
	info, err := offline.Inspect(context.Background(), store)
	must(t, err)
	if !info.Running || info.PID != locker {
		t.Errorf("running %v, pid %d, want that of %d", info.Running, info.PID, locker)
	}
	checkUnchanged(t, s.Dir(), func() { must(t, readAll(t, s.Dir(), warmlog.Options{})) })
	if held, pid, err := layout.LockHolder(s.Paths.Lock()); !held || pid != locker || err != nil {
		t.Errorf("a read released the lock: %v, %d, %v", held, pid, err)
	}
	release()
	if info, err = offline.Inspect(context.Background(), store); err != nil || info.Running {
		t.Errorf("reported as running after the release: %v", err)
	}
}

// readUntil reads until the output contains a text, and reports whether it did.
func readUntil(r io.Reader, line string) bool {
	var all []byte
	b := make([]byte, 4096)
	for {
		n, err := r.Read(b)
		all = append(all, b[:n]...)
		if bytes.Contains(all, []byte(line)) {
			return true
		}
		if err != nil {
			return false
		}
	}
}

func TestRepairRefusesStoreInUse(t *testing.T) {
	s := storetest.Create(t, t.TempDir(), warmlog.Options{})
	storetest.Append(t, s, "orders", 0, 0, 10)
	dir := storetest.CopyRunning(t, s.Dir())
	lockedByAnother(t, filepath.Join(dir, "lock"))
	if _, err := offline.Repair(context.Background(), dir, warmlog.Options{}, false); !errors.Is(err, warmlog.ErrInUse) {
		t.Error(err)
	}
	must(t, s.Close())
}

// Slices of unreleased batches keep their content through deletion of a topic, retention, Close, and another
// Open in the same process, which reuses addresses.
func TestHeldSlicesStayValid(t *testing.T) {
	ctx := context.Background()
	dir := t.TempDir()
	const size = 1 << 14
	o := storetest.ManualRetention(warmlog.Options{SegmentSize: size, Retention: warmlog.Retention{MaxBytes: 2 * size}})
	s := storetest.Create(t, dir, o)
	for _, topic := range []string{"orders", "payments"} {
		storetest.Append(t, s, topic, 0, 0, 300)
	}
	held := make([]getmessage.Batch, 200)
	var kept [][]byte
	for i := range held {
		topic := []string{"orders", "payments"}[i%2]
		must(t, s.Get(ctx, &getmessage.Request{Topic: topic, Offset: int64(i), MaxMessages: 3}, &held[i]))
		for _, v := range held[i].Records() {
			kept = append(kept, slices.Clone(v.Raw()))
		}
	}
	check := func(when string) {
		t.Helper()
		n := 0
		for i := range held {
			for _, v := range held[i].Records() {
				if !bytes.Equal(v.Raw(), kept[n]) {
					t.Fatalf("after %s: a held record has changed", when)
				}
				n++
			}
		}
	}
	must(t, s.DeleteTopic(ctx, "payments"))
	check("DeleteTopic")
	must(t, s.Checkpoint(ctx))
	_, err := s.Retain(ctx)
	must(t, err)
	if low, _ := s.Bounds(); low < 3*size {
		t.Fatalf("the log begins at %d: too few segments expired", low)
	}
	check("retention")
	if st := s.Stats(); st.UnlinkedBytes == 0 {
		t.Error("Stats does not count the held segments")
	}
	must(t, s.Close())
	check("Close")
	s = storetest.Create(t, dir, o)
	storetest.Append(t, s, "other", 0, 0, 500)
	check("another Open")
	for i := range held {
		held[i].Release()
		held[i].Release() // has no effect
	}
	must(t, s.Close())
	if err := s.Close(); !errors.Is(err, warmlog.ErrClosed) {
		t.Error(err)
	}
}
