package readahead

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/pagecache"
)

// The decisions of the cache depend on time. These tests simulate disk and time, so that they do not depend on the
// machine. tests/memory has the tests with real files.

const (
	mib        = 1 << 20
	recordSize = 1200
)

// device is the throughput of a disk, per second.
type device struct{ requests, bytes int64 }

var (
	ssd    = device{100_000, 3000 * mib}
	volume = device{3000, 125 * mib}
)

func (d device) time(requests, bytes int64) time.Duration {
	return max(time.Duration(requests*1e9/d.requests), time.Duration(bytes*1e9/d.bytes))
}

// pattern repeats in the log. Its period is a prime, so that a misplaced block has other bytes.
const period = 1_000_003

var pattern = func() []byte {
	b := make([]byte, period)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return bytes.Repeat(b, 6)
}()

// file is a version of the log. Each has other bytes.
type file struct {
	pagecache.Mapping
	version int64
}

func (file) Release() {}

func (f file) content(off, n int64) []byte { return pattern[(off+f.version)%period:][:n] }

// untouched stands for mapped segments. It takes no memory.
var untouched = make([]byte, 32*mib)

var (
	errBadSector = errors.New("bad sector")
	errBeyond    = errors.New("beyond the end")
)

// simulation is a log on a device that serves one request after the other.
type simulation struct {
	*Cache
	t           *testing.T
	device      device
	segmentSize int64
	queues      []entries
	beforeRead  func(b []byte) // can be nil

	mu      sync.Mutex
	end     int64
	file    file
	bad     interval // cannot be read
	freeAt  time.Time
	pulls   int64
	peak    int64         // of Stats.Memory
	longest time.Duration // of a Read
}

func simulate(t *testing.T, d device, budget int64, test func(t *testing.T, s *simulation)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := &simulation{t: t, device: d, segmentSize: int64(len(untouched))}
		s.Cache = New(s, Options{Budget: budget})
		defer s.Close()
		test(t, s)
		if s.peak > budget {
			t.Errorf("%d bytes of memory, the budget is %d", s.peak, budget)
		}
	})
}

func (s *simulation) Fresh() int64 { return 0 }

func (s *simulation) Map(off int64) (int64, []byte, pagecache.Mapping, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if off >= s.end {
		return 0, nil, nil, errBeyond
	}
	base := off - off%s.segmentSize
	return base, untouched[:min(s.segmentSize, s.end-base)], s.file, nil
}

func (s *simulation) ReadCold(b []byte, off int64) (int, error) {
	if s.beforeRead != nil {
		s.beforeRead(b)
	}
	s.mu.Lock()
	n := max(min(int64(len(b)), s.end-off, s.segmentSize-off%s.segmentSize), 0)
	wait := max(time.Until(s.freeAt), 0) + s.device.time(1, n)
	s.freeAt = time.Now().Add(wait)
	content := s.file.content(off, n)
	fails := off < s.bad.to && off+n > s.bad.from
	s.mu.Unlock()
	time.Sleep(wait)
	if fails {
		return 0, errBadSector
	}
	return copy(b, content), nil
}

// entries is a queue.
type entries []byte

func (q entries) Slice(off int64) ([]byte, interface{ Release() }, error) {
	return q[off*consumequeue.EntrySize:], nil, nil
}

func (q entries) len() int64 { return int64(len(q) / consumequeue.EntrySize) }

func (q entries) at(off int64) consumequeue.Entry {
	return consumequeue.Decode(q[off*consumequeue.EntrySize:])
}

// add appends a record. The tag codes of a queue count from 0 to 49.
func (s *simulation) add(queue int, size int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if left := s.segmentSize - s.end%s.segmentSize; size > left {
		s.end += left
	}
	q := s.queues[queue]
	s.queues[queue] = consumequeue.Entry{Offset: s.end, Size: int32(size), TagCode: q.len() % 50}.AppendTo(q)
	s.end += size
}

// fill appends records of one size to queues in turn.
func (s *simulation) fill(queues int, size, total int64) {
	s.queues = make([]entries, queues)
	for i := 0; s.end < total; i++ {
		s.add(i%queues, size)
	}
}

type tagCode int64

func (c tagCode) MatchEntry(code int64) bool { return code == int64(c) }

// reader is a consumer of one queue.
type reader struct {
	request Request
	next    int64
	end     int64
	pause   time.Duration // after each pull
}

// readers returns a reader of each queue.
func (s *simulation) readers(group string) (all []*reader) {
	for id, q := range s.queues {
		all = append(all, &reader{request: Request{Name: Name{group, "t", int32(id)}}, end: q.len()})
	}
	return all
}

// pull reads and verifies the next records, with about the limits of a store.
func (s *simulation) pull(ctx context.Context, r *reader) error {
	req, q := &r.request, s.queues[r.request.Name.QueueID]
	limit := min(256<<10/int(q.at(r.next).Size)+1, 32)
	req.Queue, req.End = q, q.len()
	req.Spans, _ = AppendSpans(req.Spans[:0], limit, q[r.next*consumequeue.EntrySize:], r.next, req.Filter)
	req.Need = max(limit/4, 1)
	if len(req.Spans) == 0 {
		r.next = q.len()
		return nil
	}
	began := time.Now()
	buf, n, err := s.Read(ctx, req)
	if err != nil {
		return err
	}
	defer buf.Release()
	r.next = req.Spans[n-1].Index + 1
	cursor := buf.Cursor(req.Spans[:n])
	for _, span := range req.Spans[:n] {
		if !bytes.Equal(cursor.Find(q.at(span.Index)), s.file.content(span.From, span.Size())) {
			s.t.Errorf("%v: record %+v has other bytes", req.Name, span)
		}
	}
	if size := totalSize(req.Spans[:n]); int64(len(buf.memory)) > 2*size+minBuffer {
		s.t.Errorf("a reader holds %d bytes for records of %d", len(buf.memory), size)
	}
	memory := s.Stats().Memory
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pulls++
	s.peak = max(s.peak, memory)
	s.longest = max(s.longest, time.Since(began))
	return nil
}

func (s *simulation) mustPull(r *reader) {
	s.t.Helper()
	if err := s.pull(s.t.Context(), r); err != nil {
		s.t.Fatal(err)
	}
}

// replay runs readers concurrently until they or ctx have ended, and returns the simulated time.
func (s *simulation) replay(ctx context.Context, readers []*reader) time.Duration {
	began := time.Now()
	var running sync.WaitGroup
	for _, r := range readers {
		running.Go(func() {
			for r.next < r.end && ctx.Err() == nil {
				if err := s.pull(ctx, r); err != nil && ctx.Err() == nil {
					s.t.Error(err)
					return
				}
				time.Sleep(r.pause)
			}
		})
	}
	running.Wait()
	return time.Since(began)
}

// wantReadOnce checks that the log was read at most 1.2 times, in large requests on average.
func (s *simulation) wantReadOnce() {
	s.t.Helper()
	if st := s.Stats(); st.ReadBytes > s.end*12/10 || st.Reads > s.end/(64<<10) {
		s.t.Errorf("a log of %d bytes: %+v", s.end, st)
	}
}
