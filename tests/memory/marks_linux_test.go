package memory_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/pagecache"
)

// coldBacklog is a store whose first segment is full. The queues of topic t alternate in it.
type coldBacklog struct {
	*storetest.Store
	segment *os.File // the first
	size    int64    // of a segment
}

func newBacklog(t *testing.T, dir string, size int64, queues, body int) coldBacklog {
	st := storetest.New(t, dir, storetest.Options{SegmentSize: size})
	for i := 0; st.Pos() < size+1<<20; i++ {
		st.Add("t", int32(i%queues), body)
	}
	st.Close()
	path, _ := st.Segment(0)
	return coldBacklog{st, openFile(t, path), size}
}

func openFile(t *testing.T, path string) *os.File {
	f, err := os.Open(path)
	must(t, err)
	t.Cleanup(func() { f.Close() })
	return f
}

// openCold opens the store, and evicts the first segment.
func (l coldBacklog) openCold(t *testing.T, policy getmessage.Policy) *warmlog.Store {
	s := open(t, l.Dir(), warmlog.Options{ReadOnly: true, Policy: policy})
	storetest.Evict(t, l.segment)
	return s
}

// replayQueue pulls queue t/0, and returns the decisions about records below a physical offset.
func replayQueue(t *testing.T, s *warmlog.Store, below int64) (all []getmessage.Decision) {
	var b getmessage.Batch
	defer b.Release()
	for {
		d := pull(t, s, &b, b.NextOffset)
		if d.To == 0 || d.From >= below {
			return all
		}
		all = append(all, d)
	}
}

// cachedPages counts the pages of a file that are resident or being read.
func cachedPages(t *testing.T, f *os.File) int64 {
	st, err := f.Stat()
	must(t, err)
	return storetest.Prober(t).Cached(f, nil, 0, st.Size()).Resident
}

// leaveMark reads n bytes of a file as other programs do, and waits for the kernel's read-ahead. It returns the end of
// the resident pages.
func leaveMark(t *testing.T, path string, off, n int64) (end int64) {
	p, f := storetest.Prober(t), openFile(t, path)
	if !p.Fast() {
		t.Skip("needs a kernel with cachestat: it reports the end of the read-ahead")
	}
	b := make([]byte, 4<<10)
	for at := off; at < off+n; at += int64(len(b)) {
		_, err := f.ReadAt(b, at)
		must(t, err)
	}
	const all = 64 << 20
	waitfor.Equal(t, "pages that are still being read", 0, func() int64 {
		resident := p.Resident(f, nil, 0, all).Resident
		return cachedPages(t, f) - resident
	})
	runs, _ := p.Runs(f, nil, 0, all)
	for _, run := range runs {
		end = run[1]
	}
	return end
}

// A plain read leaves the kernel's read-ahead mark on a page. No reader of the store may follow it.
func TestReadsOfOtherProgramsStartNoReadAhead(t *testing.T) {
	long.Slow(t)
	l := newBacklog(t, t.TempDir(), 16<<20, 1, 8000)
	inOrder := func(t *testing.T, read func(b []byte, off int64) (int, error)) {
		b := pagecache.Aligned(16 << 10)
		for off := int64(0); off < l.size; off += int64(len(b)) {
			_, err := read(b, off)
			must(t, err)
		}
	}
	readers := map[string]func(t *testing.T, s *warmlog.Store, residentEnd int64){
		"Get": func(t *testing.T, s *warmlog.Store, residentEnd int64) {
			for _, d := range replayQueue(t, s, l.size-1<<20) {
				if d.From >= residentEnd && !d.SuggestSlave {
					t.Fatalf("%+v", d)
				}
			}
		},
		"Record": func(t *testing.T, s *warmlog.Store, _ int64) {
			for _, r := range l.Of("t", 0) {
				_, _, err := s.Record(r.Offset, nil)
				must(t, err)
			}
		},
		"ReadDropBehind": func(t *testing.T, s *warmlog.Store, _ int64) {
			inOrder(t, s.Prober().DropBehind(l.segment).ReadAt)
		},
		"ReadDirect": func(t *testing.T, s *warmlog.Store, _ int64) {
			direct, err := s.Prober().OpenDirect(l.segment)
			if err != nil {
				t.Skip("needs a file system with direct I/O:", err)
			}
			defer direct.Close()
			inOrder(t, func(b []byte, off int64) (int, error) {
				return s.Prober().ReadDirect(l.segment, direct, nil, b, off)
			})
		},
	}
	for name, read := range readers {
		for _, c := range []struct{ off, n int64 }{
			{0, 1}, {0, 200 << 10}, {3<<20 + 5000, 20 << 10}, {0, 3500 << 10}, {1 << 20, 8 << 20},
		} {
			t.Run(fmt.Sprintf("%s after %d bytes at %d", name, c.n, c.off), func(t *testing.T) {
				s := l.openCold(t, getmessage.Hybrid)
				end := leaveMark(t, l.segment.Name(), c.off, c.n)
				before := cachedPages(t, l.segment)
				read(t, s, end)
				must(t, s.Close())
				if after := cachedPages(t, l.segment); after > before {
					t.Errorf("%d pages were cached, now %d are", before, after)
				}
			})
		}
	}
}

// Far from the first absent page, readers take no precautions against marks.
func TestLongReadOfAnotherProgramStartsNoReadAhead(t *testing.T) {
	long.Slow(t)
	l := newBacklog(t, t.TempDir(), 64<<20, 1, 30_000)
	s := l.openCold(t, getmessage.Hybrid)
	leaveMark(t, l.segment.Name(), 0, 40<<20+3500<<10)
	before := cachedPages(t, l.segment)
	for _, r := range l.Of("t", 0) {
		_, _, err := s.Record(r.Offset, nil)
		must(t, err)
	}
	replayQueue(t, s, l.size)
	must(t, s.Close())
	if after := cachedPages(t, l.segment); after > before {
		t.Errorf("%d pages were cached, now %d are", before, after)
	}
}

func TestReadOfAQueueFileStartsNoReadAhead(t *testing.T) {
	long.Slow(t)
	l := newBacklog(t, t.TempDir(), 8<<20, 1, 40)
	queue := openFile(t, filepath.Join(l.Dir(), "consumequeue/t/0/00000000000000000000"))
	for _, n := range []int64{1, 100 << 10} {
		s := l.openCold(t, getmessage.Hybrid)
		_, _, err := s.QueueBounds(t.Context(), "t", 0)
		must(t, err)
		storetest.Evict(t, queue)
		leaveMark(t, queue.Name(), 0, n)
		before := cachedPages(t, queue)
		replayQueue(t, s, l.size)
		must(t, s.Close())
		if after := cachedPages(t, queue); after > before {
			t.Errorf("%d pages were cached after a read of %d bytes, now %d are", before, n, after)
		}
	}
}

// A broker makes such reads for its statistics.
func TestSmallReadsLeaveNothingResident(t *testing.T) {
	l := newBacklog(t, t.TempDir(), 4<<20, 1, 1000)
	s := l.openCold(t, getmessage.Hybrid)
	for name, read := range map[string]func(){
		"Record": func() {
			_, _, err := s.Record(0, nil)
			must(t, err)
		},
		"RecordAt": func() {
			_, err := s.RecordAt(1)
			must(t, err)
		},
		"Records": func() {
			for v, err := range s.Records(t.Context(), 0) {
				must(t, err)
				if v.QueueOffset() == 100 {
					break
				}
			}
		},
		"Messages": func() {
			for _, err := range s.Messages(t.Context(), "t", 0, 0) {
				must(t, err)
				break
			}
		},
	} {
		read()
		if n := cachedPages(t, l.segment); n > 0 {
			t.Fatalf("%s leaves %d pages", name, n)
		}
	}
}
