package memory_test

import (
	"os"
	"syscall"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// closedStore returns the directory of a store with n messages of varying size in one segment.
func closedStore(t *testing.T, n int64) string {
	s := storetest.Create(t, t.TempDir(), warmlog.Options{SegmentSize: 128 << 20, QueueFileSize: 1 << 20 * 20})
	for i := range n {
		_, err := s.Append(t.Context(), storetest.Message("t", 0, i, 500+int(i%100/99)*30_000))
		must(t, err)
	}
	must(t, s.Close())
	return s.Dir()
}

func TestUnusedSpaceIsFreedAndNotRead(t *testing.T) {
	dir := closedStore(t, 100)
	eachFile(t, dir, func(f *os.File, size int64) {
		st, err := f.Stat()
		must(t, err)
		if used := st.Sys().(*syscall.Stat_t).Blocks * 512; used > 256<<10 {
			t.Errorf("the closed segment takes %d bytes of the disk", used)
		}
		w, err := os.OpenFile(f.Name(), os.O_RDWR, 0)
		must(t, err)
		defer w.Close()
		must(t, fsutil.Allocate(w, 0, size)) // as after a kill
		storetest.Evict(t, f)
		must(t, storetest.Create(t, dir, warmlog.Options{SegmentSize: size, QueueFileSize: 1 << 20 * 20}).Health())
		if c := storetest.Prober(t).Resident(f, nil, 0, size); c.Resident > c.Pages/4 {
			t.Errorf("Open has read %d of %d pages", c.Resident, c.Pages)
		}
	}, segments)
}

func TestFirstReadsRarelyQueryTheKernel(t *testing.T) {
	const n = 10_000
	dir := closedStore(t, n)
	if !storetest.Prober(t).Fast() {
		t.Skip("needs a kernel with cachestat")
	}
	storetest.LockFiles(t, dir)
	s := open(t, dir, warmlog.Options{})
	var b getmessage.Batch
	defer b.Release()
	calls := 0
	for b.NextOffset < n {
		must(t, s.Get(t.Context(), &getmessage.Request{Topic: "t", Offset: b.NextOffset}, &b))
		calls += b.Decision.Calls
	}
	if calls > 30 { // the log has 140 regions
		t.Errorf("%d system calls", calls)
	}
}

// The reads in the background cut small records, which the next one has, and large ones, which it lacks.
func TestSequentialColdReadsReturnAllMessages(t *testing.T) {
	const n = 15_000
	dir := closedStore(t, n)
	eachFile(t, dir, func(f *os.File, _ int64) {
		storetest.Evict(t, f)
		s, err := warmlog.Open(dir, warmlog.Options{})
		must(t, err)
		defer s.Close()
		storetest.Whole(t, s, "t", 0, n)
		if c := storetest.Prober(t).Resident(f, nil, 1<<20, 8<<20); c.Resident > 0 { // Open reads both ends of the log
			t.Errorf("%d pages stay resident", c.Resident)
		}
	}, segments)
}
