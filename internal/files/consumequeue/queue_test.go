package consumequeue_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/pagecache"
	"pgregory.net/rapid"
)

// newQueue returns a queue with a number of entries per file.
func newQueue(dir string, log *commitLog, entries int64) (*consumequeue.Queue, *consumequeue.Options) {
	o := &consumequeue.Options{Dir: dir, FileSize: entries * consumequeue.EntrySize, Files: mapfile.NewCache(0),
		Log: log, Dirty: func(*consumequeue.Queue) {}}
	return consumequeue.NewQueue("T", 0, o), o
}

// put appends n messages, with a number of bytes of other queues before each. Their tag codes are their offsets.
func put(t testing.TB, q *consumequeue.Queue, log *commitLog, n int, before int64) {
	t.Helper()
	_, end, err := q.Bounds(context.Background())
	storetest.Must(t, err)
	var entries []byte
	for i := range int64(n) {
		entries = log.add(end+i, before, framing.MinSize, end+i).entry.AppendTo(entries)
	}
	q.Append(entries)
}

// entryAt returns the entry of an offset, or the zero Entry if there is none.
func entryAt(t testing.TB, q *consumequeue.Queue, off int64) (e consumequeue.Entry) {
	t.Helper()
	entries, held, err := q.Slice(off)
	storetest.Must(t, err)
	if len(entries) > 0 {
		e = consumequeue.Decode(entries)
	}
	if held != nil {
		held.Release()
	}
	return e
}

func flush(t testing.TB, q *consumequeue.Queue, log *commitLog) {
	t.Helper()
	if _, left, err := q.Flush(log.end, nil); left || err != nil {
		t.Fatalf("flush: %v, entries left: %v", err, left)
	}
}

// A process can crash after it has created the first file of a queue that begins above 0, and before it has filled the
// entries before that. A RocketMQ broker would truncate the queue there.
func TestWriteFillsEntriesBeforeTheFirstMessage(t *testing.T) {
	log, dir := &commitLog{}, t.TempDir()
	q, _ := newQueue(dir, log, 8)
	q.Begin(5)
	put(t, q, log, 1, 0)
	flush(t, q, log)
	path, _ := filepath.Glob(filepath.Join(consumequeue.Dir(dir, "T", 0), "*"))
	for _, written := range []int{1, 0} { // before the head was lost
		storetest.WriteAt(t, path[0], 0, make([]byte, (6-written)*consumequeue.EntrySize))
		put(t, q, log, 1, 0)
		flush(t, q, log)
		for off := range int64(5) {
			if e := consumequeue.Decode(storetest.ReadAt(t, path[0], off*consumequeue.EntrySize, consumequeue.EntrySize)); e != consumequeue.Filler {
				t.Errorf("offset %d: %v", off, e)
			}
		}
	}
}

// A gap in the numbering costs no memory, however large it is. If the log has room for the skipped messages, those
// before the gap are still found.
func TestSkipOverManyMessages(t *testing.T) {
	log := &commitLog{}
	q, _ := newQueue(t.TempDir(), log, 1<<20)
	defer q.Close()
	const gap = 1 << 17
	put(t, q, log, 10, 0)
	q.Skip(10 + gap)
	log.end += gap * framing.MinSize
	put(t, q, log, 10, 0)
	for _, r := range log.records {
		if entryAt(t, q, r.off) != r.entry {
			storetest.Must(t, q.Rebuild(context.Background(), r.off, true))
		}
		if e := entryAt(t, q, r.off); e != r.entry {
			t.Errorf("offset %d: %v, want %v", r.off, e, r.entry)
		}
	}
	q.Skip(1 << 40)
	put(t, q, log, 1, 0)
	flush(t, q, log)
	if e := entryAt(t, q, 1<<40); e != log.records[20].entry {
		t.Errorf("after a gap of 2^40: %v", e)
	}
}

// A reader does not wait while a large part of the log is read.
func TestLongRebuildRunsInBackground(t *testing.T) {
	ctx := context.Background()
	log, dir := &commitLog{}, t.TempDir()
	q, o := newQueue(dir, log, 8)
	put(t, q, log, 4, 8<<20)
	flush(t, q, log)
	storetest.Must(t, os.RemoveAll(consumequeue.Dir(dir, "T", 0)))
	q.Close()

	o.Background = func(*consumequeue.Queue, func(context.Context)) bool { return false } // the store is closing
	if err := q.Rebuild(ctx, 1, false); !errors.Is(err, consumequeue.ErrRebuilding) || !q.Available(1) {
		t.Fatalf("%v, available: %v", err, q.Available(1))
	}
	var run func(context.Context)
	o.Background = func(_ *consumequeue.Queue, f func(context.Context)) bool { run = f; return true }
	for range 2 {
		if err := q.Rebuild(ctx, 1, false); !errors.Is(err, consumequeue.ErrRebuilding) || q.Available(1) {
			t.Fatalf("%v, available: %v", err, q.Available(1))
		}
	}
	run(ctx)
	storetest.Must(t, q.Rebuild(ctx, 1, false))
	for off := range int64(4) {
		if e := entryAt(t, q, off); e != log.records[off].entry || !q.Available(off) {
			t.Errorf("offset %d: %v, available: %v", off, e, q.Available(off))
		}
	}
}

// A queue loses messages after a rebuild was planned, and before it runs.
func TestRebuildAfterTruncation(t *testing.T) {
	for end, remove := range []func(*consumequeue.Queue){(*consumequeue.Queue).Clear, func(q *consumequeue.Queue) { q.Rewind(1) }} {
		ctx := context.Background()
		log, dir := &commitLog{}, t.TempDir()
		q, o := newQueue(dir, log, 8)
		defer q.Close()
		put(t, q, log, 20, 8<<20)
		flush(t, q, log)
		storetest.Must(t, os.Remove(q.Corruption(8, nil).File))
		var run func(context.Context)
		o.Background = func(_ *consumequeue.Queue, f func(context.Context)) bool { run = f; return true }
		if err := q.Rebuild(ctx, 8, false); !errors.Is(err, consumequeue.ErrRebuilding) {
			t.Fatal(err)
		}
		remove(q)
		run(ctx)
		if low, high, err := q.Bounds(ctx); err != nil || low != 0 || high != int64(end) {
			t.Errorf("bounds %d to %d, %v, want 0 to %d", low, high, err, end)
		}
	}
}

// A large gap drops the entries in memory, which a checkpoint may be writing.
func TestSkipDuringFlush(t *testing.T) {
	log := &commitLog{}
	q, _ := newQueue(t.TempDir(), log, 8)
	defer q.Close()
	put(t, q, log, 8*100, 0)
	below := log.end
	var flushing sync.WaitGroup
	flushing.Go(func() {
		if _, _, err := q.Flush(below, nil); err != nil {
			t.Error(err)
		}
	})
	waitfor.Spin(t, "the first entry in its file", func() (consumequeue.Entry, bool) {
		e := q.FileEntry(0)
		return e, e != (consumequeue.Entry{}) || t.Failed()
	})
	q.Skip(1 << 20)
	put(t, q, log, 1, 0)
	flushing.Wait()
	if e := entryAt(t, q, 1<<20); e != log.records[8*100].entry {
		t.Errorf("the entry after the gap is %v", e)
	}
}

// slowLog calls a function once, after a queue has read the log.
type slowLog struct {
	*commitLog
	read func()
}

func (l *slowLog) Scan(ctx context.Context, topic string, id int32, from, to int64, found func(int64, consumequeue.Entry) error) error {
	err := l.commitLog.Scan(ctx, topic, id, from, to, found)
	if read := l.read; read != nil {
		l.read = nil
		read()
	}
	return err
}

// Messages are removed and others appended while a rebuild reads the log. The rebuild must not write what it found.
func TestRebuildDuringTruncation(t *testing.T) {
	log, dir := &commitLog{}, t.TempDir()
	q, o := newQueue(dir, log, 8)
	defer q.Close()
	put(t, q, log, 10, 0)
	flush(t, q, log)
	storetest.Must(t, os.RemoveAll(consumequeue.Dir(dir, "T", 0)))
	q.Close()
	o.Log = &slowLog{log, func() {
		q.Rewind(5)
		log.truncate(log.records[5].entry.Offset)
		put(t, q, log, 5, 100)
	}}
	storetest.Must(t, q.Rebuild(context.Background(), 7, true))
	for _, r := range log.records[5:] {
		if e := entryAt(t, q, r.off); e != r.entry {
			t.Errorf("offset %d: %v, want %v", r.off, e, r.entry)
		}
	}
}

// The file has no holes, as macOS and ZFS report it. The search for its end must not stop at the zeros.
func TestEntriesAfterZerosCountInAFileWithoutHoles(t *testing.T) {
	const perFile, messages, size = 20_000, 2000, consumequeue.EntrySize
	log, dir := &commitLog{}, t.TempDir()
	q, o := newQueue(dir, log, perFile)
	put(t, q, log, messages, 0)
	flush(t, q, log)
	q.Close()
	path, _ := filepath.Glob(filepath.Join(consumequeue.Dir(dir, "T", 0), "*"))
	storetest.WriteAt(t, path[0], messages*size, make([]byte, (perFile-messages)*size))
	storetest.WriteAt(t, path[0], 1200*size, make([]byte, 100*size))
	o.Recovered = log.end
	again := consumequeue.NewQueue("T", 0, o)
	defer again.Close()
	if _, end, err := again.Bounds(t.Context()); end != messages || err != nil {
		t.Errorf("the queue ends at %d, want %d: %v", end, messages, err)
	}
}

// On a full disk, all messages of the queue are found. Their entries are written to the files once there is space.
func TestFullDisk(t *testing.T) {
	ctx := context.Background()
	dir := t.TempDir()
	size := 16 * os.Getpagesize()
	mount := exec.Command("mount", "-t", "tmpfs", "-o", fmt.Sprint("size=", size), "tmpfs", dir)
	if out, err := mount.CombinedOutput(); err != nil {
		t.Skipf("needs root: cannot mount a tmpfs: %v: %s", err, out)
	}
	t.Cleanup(func() { storetest.Must(t, exec.Command("umount", "-l", dir).Run()) })
	fill := func(name string) {
		if err := os.WriteFile(filepath.Join(dir, name), make([]byte, 2<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
			t.Fatal(err)
		}
	}
	log := &commitLog{}
	checkEntries := func(q *consumequeue.Queue) {
		t.Helper()
		for off, r := range log.records {
			if entryAt(t, q, int64(off)) != r.entry {
				storetest.Must(t, q.Rebuild(ctx, int64(off), true))
			}
			if e := entryAt(t, q, int64(off)); e != r.entry {
				t.Fatalf("offset %d: %v, want %v", off, e, r.entry)
			}
		}
	}
	q, o := newQueue(dir, log, 1000)
	defer q.Close()
	put(t, q, log, 10, 0)
	flush(t, q, log)
	put(t, q, log, 3000, 0)
	fill("1")
	if _, left, err := q.Flush(log.end, nil); !left || !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("%v, entries left: %v", err, left)
	}
	checkEntries(q)
	storetest.Must(t, os.RemoveAll(consumequeue.Dir(dir, "T", 0)))
	q.Close()
	fill("2")
	checkEntries(q)
	storetest.Must(t, errors.Join(os.Remove(filepath.Join(dir, "1")), os.Remove(filepath.Join(dir, "2"))))
	flush(t, q, log)
	checkEntries(q)
	again := consumequeue.NewQueue("T", 0, o)
	defer again.Close()
	o.Recovered = log.end
	if low, end, err := again.Bounds(ctx); low != 0 || end != int64(len(log.records)) || err != nil {
		t.Fatal(low, end, err)
	}
	checkEntries(again)
}

// Store times decrease where the clock was set back, and some records cannot be read.
func TestOffsetByTimeIsThatOfALinearScan(t *testing.T) {
	dir := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		log := &commitLog{}
		q, _ := newQueue(dir, log, 8)
		steps := rapid.SliceOfN(rapid.Int64Range(-30, 20), 1, 60).Draw(t, "steps")
		begin := rapid.Int64Range(0, 5).Draw(t, "begin")
		q.Begin(begin)
		var times []int64
		now, newest, disorder := int64(1000), int64(0), int64(0)
		for i, step := range steps {
			now += step
			newest = max(newest, now)
			disorder = max(disorder, newest-now)
			times = append(times, now)
			q.Append(log.add(begin+int64(i), 0, framing.MinSize, now).entry.AppendTo(nil))
		}
		if rapid.Bool().Draw(t, "in files") {
			_, _, err := q.Flush(log.end, nil)
			storetest.Must(t, err)
		}
		unreadable := rapid.SliceOfN(rapid.Bool(), len(steps), len(steps)).Draw(t, "unreadable")
		at := rapid.Int64Range(now-100, now+100).Draw(t, "time")
		lower, upper := begin+int64(len(steps)), begin
		for i, time := range times {
			if unreadable[i] {
				continue
			}
			if time <= at {
				upper = begin + int64(i)
			}
			if time >= at {
				lower = min(lower, begin+int64(i))
			}
		}
		for bound, want := range map[consumequeue.Bound]int64{consumequeue.Lower: lower, consumequeue.Upper: upper} {
			got, err := q.OffsetByTime(context.Background(), at, bound, consumequeue.Disorder(disorder), func(e consumequeue.Entry) (int64, bool) {
				return e.TagCode, !unreadable[e.Offset/framing.MinSize]
			})
			if err != nil || got != want {
				t.Fatalf("%v at %d of %v: %d, %v; want %d", bound, at, times, got, err, want)
			}
		}
	})
}

// A file is shortened while a reader has mapped it. The reader uses a guard, like pulls.
func TestShortenedWhileMapped(t *testing.T) {
	log, dir := &commitLog{}, t.TempDir()
	prober := pagecache.NewProber(dir)
	q, o := newQueue(dir, log, 8)
	defer q.Close()
	o.Files.SetProber(func() *pagecache.Prober { return prober })
	put(t, q, log, 4, 0)
	flush(t, q, log)
	entryAt(t, q, 0)
	path, _ := filepath.Glob(filepath.Join(consumequeue.Dir(dir, "T", 0), "*"))
	storetest.Must(t, os.Truncate(path[0], 0))
	var corruption *message.CorruptionError
	if err := mapfile.Guard(func() { entryAt(t, q, 0) }); errors.As(err, &corruption) && !q.Quarantine(corruption) {
		t.Fatal("not a file of the queue: ", corruption)
	}
	for _, r := range log.records {
		storetest.Must(t, q.Rebuild(context.Background(), r.off, true))
		if e := entryAt(t, q, r.off); e != r.entry {
			t.Errorf("offset %d: %v, want %v", r.off, e, r.entry)
		}
	}
}

// A read-only queue does not keep entries in memory that another process has written to the files.
func TestReadOnlyQueueReleasesWrittenEntries(t *testing.T) {
	log, dir := &commitLog{}, t.TempDir()
	q, _ := newQueue(dir, log, 64)
	defer q.Close()
	follower, o := newQueue(dir, log, 64)
	defer follower.Close()
	o.ReadOnly = true
	_, _, err := follower.Bounds(context.Background())
	storetest.Must(t, err)
	const n = 5000
	for range n {
		put(t, q, log, 1, 0)
		flush(t, q, log)
		follower.Append(log.records[len(log.records)-1].entry.AppendTo(nil))
	}
	if entries, err := follower.Read(0, n, nil); err != nil || len(entries) != 64*consumequeue.EntrySize {
		t.Errorf("%d bytes at the beginning, not those of one file: %v", len(entries), err)
	}
	for _, r := range log.records {
		if e := entryAt(t, follower, r.off); e != r.entry {
			t.Fatalf("offset %d: %v, want %v", r.off, e, r.entry)
		}
	}
}

// Entries that a reader holds do not change when their messages are removed and others appended.
func TestHeldEntriesDoNotChange(t *testing.T) {
	log := &commitLog{}
	q, _ := newQueue(t.TempDir(), log, 64)
	defer q.Close()
	put(t, q, log, 10, 0)
	held, _, err := q.Slice(0)
	storetest.Must(t, err)
	was := bytes.Clone(held)
	q.Rewind(5)
	put(t, q, log, 5, 0)
	if !bytes.Equal(held, was) {
		t.Error("entries in memory have changed")
	}
}

// Readers find the right messages while the writer appends, flushes and truncates.
func TestReadersBesideTheWriter(t *testing.T) {
	ctx := context.Background()
	log := &commitLog{}
	q, _ := newQueue(t.TempDir(), log, 64)
	defer q.Close()
	put(t, q, log, 1, 0)
	var truncations atomic.Int64 // odd while there is one
	var done atomic.Bool
	var readers sync.WaitGroup
	read := func(slice bool, off int64) (right int64) {
		var entries []byte
		var held interface{ Release() }
		var err error
		if slice {
			entries, held, err = q.Slice(off)
		} else {
			entries, err = q.Read(off, 8, nil)
		}
		if err != nil {
			t.Error(err)
		}
		for ; len(entries) > 0 && consumequeue.Decode(entries).Real() && consumequeue.Decode(entries).TagCode == off+right; right++ {
			entries = entries[consumequeue.EntrySize:]
		}
		if held != nil {
			held.Release()
		}
		return right
	}
	for i := range 3 {
		readers.Go(func() {
			for off := int64(0); !done.Load(); {
				before := truncations.Load()
				low, end, err := q.Bounds(ctx)
				if err != nil {
					t.Error(err)
				}
				off = low + off%(end-low)
				n := read(i > 0, off)
				for tries := 0; n == 0 && before%2 == 0 && truncations.Load() == before; tries++ {
					if err := q.Rebuild(ctx, off, true); err != nil || tries == 10 {
						t.Errorf("offset %d of %d to %d: no right entry after %d rebuilds, %v", off, low, end, tries, err)
						return
					}
					n = read(i > 0, off)
				}
				off += max(n, 1)
			}
		})
	}
	readers.Go(func() { // the store's checkpoints
		for !done.Load() {
			if _, _, err := q.Flush(log.Dispatched()/2, nil); err != nil {
				t.Error(err)
			}
			if _, _, err := q.Flush(log.Dispatched(), nil); err != nil {
				t.Error(err)
			}
		}
	})
	for round := range 1000 {
		put(t, q, log, 1+round%50, 0)
		if round%3 == 2 {
			pos := log.records[len(log.records)/2].entry.Offset
			truncations.Add(1)
			_, err := q.Truncate(pos)
			storetest.Must(t, err)
			log.truncate(pos)
			truncations.Add(1)
		}
	}
	done.Store(true)
	readers.Wait()
}

// BenchmarkSlice reads the newest entries, which are in memory, and those of a file.
func BenchmarkSlice(b *testing.B) {
	log, dir := &commitLog{}, b.TempDir()
	prober := pagecache.NewProber(dir)
	q, o := newQueue(dir, log, 300_000)
	o.Files.SetProber(func() *pagecache.Prober { return prober })
	defer q.Close()
	put(b, q, log, 10_000, 0)
	flush(b, q, log)
	put(b, q, log, 32, 0)
	for name, off := range map[string]int64{"end": 10_000, "file": 5000} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				entries, held, err := q.Slice(off)
				if err != nil || len(entries) == 0 {
					b.Fatal(len(entries), err)
				}
				if held != nil {
					held.Release()
				}
			}
		})
	}
}

// BenchmarkAppendFlush appends 1,000 batches of 32 messages, and writes them.
func BenchmarkAppendFlush(b *testing.B) {
	q, _ := newQueue(b.TempDir(), &commitLog{}, 300_000)
	defer q.Close()
	_, _, err := q.Bounds(context.Background())
	storetest.Must(b, err)
	var batch []byte
	for range 32 {
		batch = consumequeue.Entry{Size: framing.MinSize}.AppendTo(batch)
	}
	b.ReportAllocs()
	for b.Loop() {
		for range 1000 {
			q.Append(batch)
		}
		_, _, err := q.Flush(1, nil)
		storetest.Must(b, err)
	}
	b.SetBytes(int64(1000 * len(batch)))
}

// A pull can still be under way when its store is closed.
func TestReaderLeavesNoFileOpenAfterClose(t *testing.T) {
	log := &commitLog{}
	q, o := newQueue(t.TempDir(), log, 8)
	put(t, q, log, 20, 0)
	flush(t, q, log)
	entryAt(t, q, 0)
	q.Close()
	for _, off := range []int64{0, 8} { // a file that was open, and one that was not
		if e := entryAt(t, q, off); e != log.records[off].entry {
			t.Errorf("offset %d: %v, want %v", off, e, log.records[off].entry)
		}
	}
	if open := o.Files.Open(); open != 0 {
		t.Errorf("%d files stay open", open)
	}
}

// A busy queue is never empty after a flush. Its entries in memory would be copied each time that they double.
func TestBusyQueueGrowsOnceBetweenFlushes(t *testing.T) {
	const entries = 4096
	log := &commitLog{}
	q, _ := newQueue(t.TempDir(), log, 1<<20)
	defer q.Close()
	put(t, q, log, entries, 0)
	if _, left, err := q.Flush(log.records[entries-1].entry.Offset, nil); !left || err != nil {
		t.Fatalf("flush: %v, entries left: %v", err, left)
	}
	places := map[*byte]bool{}
	for range entries {
		put(t, q, log, 1, 0)
		tail, _, err := q.Slice(entries - 1)
		storetest.Must(t, err)
		places[&tail[0]] = true
	}
	if len(places) > 1 {
		t.Errorf("the entries were in %d places", len(places))
	}
}
