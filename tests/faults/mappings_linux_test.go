package faults_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"golang.org/x/sys/unix"
)

const mappingsVariable = "WARMLOG_TEST_MAPPINGS"

// occupy creates mappings until the process can create only the given number of further ones.
func occupy(t *testing.T, leave int) {
	t.Helper()
	b, err := os.ReadFile("/proc/sys/vm/max_map_count")
	must(t, err)
	limit := 0
	fmt.Sscan(string(b), &limit)
	if limit > 1<<17 {
		t.Skipf("needs a vm.max_map_count of at most 131072: it is %d", limit)
	}
	page := os.Getpagesize()
	region, err := unix.Mmap(-1, 0, (limit+1)*page, unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANON|unix.MAP_NORESERVE)
	must(t, err)
	maps, err := os.ReadFile("/proc/self/maps")
	must(t, err)
	have := bytes.Count(maps, []byte("\n"))
	for at := page; have+2 <= limit-leave; at += 2 * page { // a page with another protection adds two mappings
		must(t, unix.Mprotect(region[at:at+page], unix.PROT_READ))
		have += 2
	}
}

// A process has almost no mappings left. The store unmaps idle files. If all files are in use, the error names
// the limit and its value, and reads work again when some are released. It runs in a child process,
// because the Go runtime may crash as well.
func TestMappingLimit(t *testing.T) {
	long.Slow(t)
	if storetest.RaceDetector {
		t.Skip("needs a build without the race detector: it needs mappings itself")
	}
	const files, leave = 300, 60
	if dir := os.Getenv(mappingsVariable); dir != "" {
		mappingsChild(t, dir, files, leave)
		return
	}
	dir := t.TempDir()
	s := storetest.Create(t, dir, warmlog.Options{SegmentSize: 4096})
	for n := range int64(2 * files) { // one segment per message
		_, err := s.Append(context.Background(), storetest.Message("orders", int32(n/2), n%2, 3000))
		must(t, err)
	}
	must(t, s.Close())
	c := exec.Command(os.Args[0], "-test.run=^TestMappingLimit$", "-test.v")
	c.Env = append(os.Environ(), mappingsVariable+"="+dir)
	out, err := c.CombinedOutput()
	switch s := string(out); {
	case strings.Contains(s, "--- SKIP"):
		storetest.SkipLikeChild(t, out)
	case err != nil && (strings.Contains(s, "fatal error: ") || strings.Contains(s, "pthread_create failed")):
		t.Skipf("needs another run: the Go runtime ran out of mappings: %.300s", s)
	}
	if err != nil {
		t.Fatalf("%v\n%.4000s", err, out)
	}
}

// mappingsChild runs out of mappings. The Go runtime crashes if it gets none for its heap or a new thread, so
// the child allocates both before.
func mappingsChild(t *testing.T, dir string, files, leave int) {
	ballast := make([]byte, 64<<20)
	for i := 0; i < len(ballast); i += 4096 {
		ballast[i] = 1
	}
	runtime.KeepAlive(ballast)
	ballast = nil
	runtime.GC()
	debug.SetGCPercent(-1)
	var group sync.WaitGroup
	for range 64 {
		group.Go(func() { _ = unix.Nanosleep(&unix.Timespec{Nsec: 1e8}, nil) })
	}
	group.Wait()
	ctx := context.Background()
	occupy(t, leave)
	s, err := warmlog.Open(dir, warmlog.Options{})
	must(t, err)
	for id := range int32(files) {
		storetest.Whole(t, s, "orders", id, 2)
	}
	if n := s.Stats().OpenFiles; n > leave {
		t.Errorf("%d files are mapped, the limit leaves %d", n, leave)
	}
	held := make([]getmessage.Batch, files)
	for id := range held {
		if err = s.Get(ctx, &getmessage.Request{Topic: "orders", QueueID: int32(id)}, &held[id]); err != nil {
			break
		}
	}
	if !errors.Is(err, warmlog.ErrLimit) || !strings.Contains(err.Error(), "vm.max_map_count is ") {
		t.Errorf("with %d files: %v", s.Stats().OpenFiles, err)
	}
	t.Log(err)
	for i := range held {
		held[i].Release()
	}
	for id := range int32(files) {
		storetest.Whole(t, s, "orders", id, 2)
	}
	_, err = s.Append(ctx, storetest.Message("orders", 0, 0, 100))
	must(t, err)
	must(t, s.Dispatch(ctx))
	must(t, s.Close())
}
