package keyindex_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/warmlog/warmlog/internal/store/keyindex"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/message"
)

// fastDir returns a directory in memory, if possible, for tests that sync often.
func fastDir(t *testing.T) string {
	dir, err := os.MkdirTemp("/dev/shm", "keyindex")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// randomLog returns a log of n records. They have from zero to many keys, the same key twice, and keys of equal hash.
// Some are rollbacks, and some have a lower store time than the previous one.
func randomLog(t tester, r *rand.Rand, n int) *log {
	l := newLog()
	keys := []string{"", "a", "b", "a a", "Aa BB", "a b c", minKey, "x y z x y z", "k1 k2 k3 k4 k5 k6 k7 k8 k9 k10 k11 k12"}
	store := int64(now)
	for range n {
		store += r.Int64N(3000) - 500
		k := keys[r.IntN(len(keys))]
		if r.IntN(10) == 0 {
			at := l.end
			v := record(t, at, store, message.SysFlagRollback, "T", string(message.AppendProperty(nil, message.PropKeys, "a b")))
			l.add(at, v, int64(v.Size()))
			continue
		}
		unique := ""
		if r.IntN(2) == 0 {
			unique = fmt.Sprint("U", r.IntN(1000))
		}
		l.put(t, store, "T", unique, k, []string{"", "tag"}[r.IntN(2)])
	}
	return l
}

// afterStop is the argument of OpenWriter after a clean stop.
const afterStop = math.MaxInt64

func openWriter(t tester, dir string, end int64, entries int) *keyindex.Writer {
	t.Helper()
	w, err := keyindex.OpenWriter(dir, end, keyindex.WriterOptions{Layout: keyindex.LayoutOf(entries)})
	must(t, err)
	return w
}

func must(t tester, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func addTo(t tester, w *keyindex.Writer, l *log, from, to int) {
	t.Helper()
	for _, at := range l.offsets[from:to] {
		v := l.views[at]
		must(t, w.Add(&v))
	}
}

// equal compares the files in dir with the reference.
func equal(t tester, dir string, x *indexer) {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, "*"))
	must(t, err)
	if len(names) != len(x.files) {
		t.Fatalf("%d files, want %d", len(names), len(x.files))
	}
	for i, path := range names {
		got, err := os.ReadFile(path)
		must(t, err)
		want := x.files[i].Image
		for at := range want {
			if at >= len(got) || got[at] != want[at] {
				t.Fatalf("file %d of %d, %+v, want %+v: first difference at %d", i, len(names), keyindex.ParseHeader(got), x.files[i].Header, at)
			}
		}
		if len(got) != len(want) {
			t.Fatalf("file %d has %d bytes", i, len(got))
		}
	}
}

// sound checks what readers must find at any moment.
func sound(t tester, dir string, l *log) {
	t.Helper()
	x := keyindex.New(dir, nil)
	for _, key := range []string{"a", "b", "k1", "Aa", minKey} {
		q := keyindex.Query{Topic: "T", Key: key, Max: 1000}
		if got, r := whole(t, x, l, q); r.Corrupt != nil || !slices.Equal(got, l.scan(q)) {
			t.Fatalf("%s: got %v, want %v, %v", key, got, l.scan(q), r.Corrupt)
		}
	}
	if sum, bad := check(t, x, l); bad != nil {
		t.Fatalf("%+v %v", sum, bad)
	}
}

// The files equal those of RocketMQ, whatever is flushed, synced, closed, killed and added again in between.
func TestWriterEqualsReference(t *testing.T) {
	long.Slow(t)
	for seed := range uint64(30) {
		r := rand.New(rand.NewPCG(seed, 1))
		l := randomLog(t, r, 1+r.IntN(120))
		entries := 4 + r.IntN(60)
		dir := filepath.Join(fastDir(t), "store", "index")
		buffered := 1 + r.IntN(50)
		w := openWriter(t, dir, afterStop, entries)
		w.SetMaxBuffered(buffered)
		flushed := 0 // number of records
		for i := 0; i < len(l.offsets); i++ {
			addTo(t, w, l, i, i+1)
			switch r.IntN(12) {
			case 0:
				must(t, w.Flush())
				flushed = i + 1
			case 1:
				must(t, w.Sync())
				flushed = i + 1
			case 2:
				end := int64(afterStop)
				if r.IntN(2) == 0 {
					must(t, w.Close())
					flushed = i + 1
					i = r.IntN(flushed + 1)
				} else {
					w.Kill() // buffered keys are lost
					i = r.IntN(min(flushed, len(l.offsets)-1) + 1)
					flushed = i
					end = l.offsets[i]
				}
				w = openWriter(t, dir, end, entries)
				w.SetMaxBuffered(buffered)
				i--
			}
		}
		must(t, w.Close())
		want := build(l, entries, false)
		if want.files[0].Header.Count == 0 {
			want.files = nil
		}
		equal(t, dir, want)
		filled := int64(0)
		for _, f := range want.files {
			if f.Header.Count == f.Layout.Entries {
				filled = f.Header.EndTimestamp
			}
		}
		if got := w.FilledTime(); got != filled {
			t.Fatalf("seed %d: filled %d, want %d", seed, got, filled)
		}
		sound(t, dir, l)
	}
}

var errKilled = errors.New("killed here")

// After a kill before or within any write, readers find no corruption, and a new writer ends with the same files.
func TestWriterKilledAnywhere(t *testing.T) {
	r := rand.New(rand.NewPCG(7, 7))
	l := randomLog(t, r, 40)
	moments := 0
	for _, o := range []struct{ entries, buffered int }{{24, 9}, {36_000, 30}, {1000, 4}} { // 36,000: slots are read in several parts
		want := build(l, o.entries, false)
		for kill := 0; ; kill++ {
			dir := fastDir(t)
			w := openWriter(t, dir, afterStop, o.entries)
			w.SetMaxBuffered(o.buffered)
			calls := 0
			w.SetHook(func(n int) (int, error) {
				if calls++; calls > kill {
					if n <= keyindex.HeaderSize || calls > kill+1 {
						return 0, errKilled
					}
					return r.IntN(n+1) &^ 3, errKilled
				}
				return 0, nil
			})
			var err error
			i := 0
			for ; i < len(l.offsets) && err == nil; i++ {
				v := l.views[l.offsets[i]]
				err = w.Add(&v)
			}
			if err == nil {
				err = w.Flush()
			}
			if err == nil {
				w.SetHook(nil)
				must(t, w.Close())
				equal(t, dir, want)
				break
			}
			if !errors.Is(err, errKilled) {
				t.Fatal(err)
			}
			moments++
			sound(t, dir, l)
			if kill%2 == 0 { // the process continues, and tries again
				w.SetHook(nil)
				must(t, w.Flush())
				sound(t, dir, l)
				addTo(t, w, l, max(i-1, 0), len(l.offsets))
			} else {
				w.Kill()
				from := r.IntN(complete(t, dir, l) + 1)
				w = openWriter(t, dir, l.offsets[from], o.entries)
				addTo(t, w, l, from, len(l.offsets))
			}
			must(t, w.Close())
			equal(t, dir, want)
		}
	}
	t.Logf("%d moments", moments)
}

// complete returns the number of records of the log that have all their keys in the index.
func complete(t tester, dir string, l *log) int {
	t.Helper()
	files, _, err := keyindex.New(dir, nil).Files()
	must(t, err)
	end := int64(0)
	for _, f := range files {
		if f.Header.Keys() > 0 {
			end = max(end, f.Header.EndOffset)
		}
	}
	n, _ := slices.BinarySearch(l.offsets, end)
	return n
}

// After a truncation, and further keys, the files are those of the shorter log, also if Truncate was killed at any write.
func TestWriterTruncate(t *testing.T) {
	long.Slow(t)
	for seed := range uint64(10) {
		r := rand.New(rand.NewPCG(seed, 3))
		l := randomLog(t, r, 60)
		entries, buffered, cut := 4+r.IntN(80), 1+r.IntN(60), r.IntN(60)
		end := l.offsets[cut]
		short := newLog()
		for _, at := range l.offsets[:cut] {
			v := l.views[at]
			short.add(at, v, int64(v.Size()))
		}
		grown := newLog()
		*grown = *short
		grown.views, grown.offsets = maps.Clone(l.views), slices.Clone(short.offsets)
		for range 20 {
			grown.put(t, now+100_000+r.Int64N(5000), "T", "", "c d", "")
		}
		want := build(grown, entries, false)
		for kill := 0; ; kill++ {
			dir := fastDir(t)
			w := openWriter(t, dir, afterStop, entries)
			w.SetMaxBuffered(buffered)
			addTo(t, w, l, 0, len(l.offsets))
			if seed%2 == 0 {
				must(t, w.Flush())
			}
			calls := 0
			w.SetHook(func(n int) (int, error) {
				if calls++; calls > kill {
					return 0, errKilled
				}
				return 0, nil
			})
			err := w.Truncate(end)
			next := cut
			if err != nil {
				if !errors.Is(err, errKilled) {
					t.Fatal(err)
				}
				w.Kill()
				sound(t, dir, l)
				next = min(cut, complete(t, dir, l))
				w = openWriter(t, dir, l.offsets[next], entries)
			} else {
				w.SetHook(nil)
			}
			sound(t, dir, short)
			addTo(t, w, grown, next, len(grown.offsets))
			must(t, w.Close())
			equal(t, dir, want)
			if err == nil {
				break
			}
		}
	}
}

// A corrupt file that a truncation would have to shorten is removed, and its records are added again.
func TestTruncateRemovesCorruptFile(t *testing.T) {
	l, dir := newLog(), t.TempDir()
	for i := range 100 {
		l.put(t, now, "T", "", fmt.Sprint("key", i), "")
	}
	lost := int64(-1)
	w, err := keyindex.OpenWriter(dir, afterStop, keyindex.WriterOptions{Layout: keyindex.LayoutOf(32), Lost: func(from int64) error { lost = from; return nil }})
	must(t, err)
	addTo(t, w, l, 0, len(l.offsets))
	must(t, w.Sync())
	names, err := filepath.Glob(filepath.Join(dir, "*"))
	must(t, err)
	b, err := os.ReadFile(names[1])
	must(t, err)
	slot := func(i int) int64 { return keyindex.LayoutOf(32).SlotAt(keyindex.Hash("T", fmt.Sprint("key", i)) % 8) }
	i := 32
	for slot(i) == slot(31) || slot(i) == slot(61) { // these are compared with the header
		i++
	}
	b[slot(i)] ^= 0x10
	must(t, os.WriteFile(names[1], b, 0o644))
	must(t, w.Truncate(l.offsets[45]))
	if lost != l.offsets[31] {
		t.Fatalf("records are to be added again from %d on, want %d", lost, l.offsets[31])
	}
	addTo(t, w, l, 31, len(l.offsets))
	must(t, w.Close())
	sound(t, dir, l)
}

// A torn entry can reach into a hole, and btrfs needs space for any write.
func TestTruncateWithoutSpaceGivesUpTheFile(t *testing.T) {
	l, dir := newLog(), t.TempDir()
	for i := range 60 {
		l.put(t, now, "T", "", fmt.Sprint("key", i), "")
	}
	lost := int64(-1)
	w, err := keyindex.OpenWriter(dir, afterStop, keyindex.WriterOptions{
		Layout: keyindex.LayoutOf(32), Lost: func(from int64) error { lost = from; return nil },
	})
	must(t, err)
	addTo(t, w, l, 0, len(l.offsets))
	must(t, w.Sync())
	w.SetHook(func(n int) (int, error) {
		if n > 0 {
			return 0, syscall.ENOSPC
		}
		return 0, nil
	})
	must(t, w.Truncate(l.offsets[45]))
	if lost != l.offsets[31] {
		t.Fatalf("records are to be added again from %d on, want %d", lost, l.offsets[31])
	}
	w.SetHook(nil)
	addTo(t, w, l, 31, len(l.offsets))
	must(t, w.Close())
	sound(t, dir, l)
}

// A truncation takes no disk space, because a store with a full disk must open.
func TestTruncateTakesNoSpace(t *testing.T) {
	l, dir := newLog(), t.TempDir()
	for i := range 200 {
		l.put(t, now, "T", "", fmt.Sprint("key", i), "")
	}
	w := openWriter(t, dir, afterStop, 4_000_000)
	defer w.Close()
	addTo(t, w, l, 0, len(l.offsets))
	must(t, w.Sync())
	blocks := func() int64 {
		names, err := filepath.Glob(filepath.Join(dir, "*"))
		must(t, err)
		var st syscall.Stat_t
		must(t, syscall.Stat(names[0], &st))
		return st.Blocks
	}
	before := blocks()
	must(t, w.Truncate(l.offsets[100]))
	if after := blocks(); after > before {
		t.Errorf("%d blocks before, %d after", before, after)
	}
}

func TestDeleteBelow(t *testing.T) {
	l := randomLog(t, rand.New(rand.NewPCG(5, 5)), 200)
	dir := fastDir(t)
	w := openWriter(t, dir, afterStop, 20)
	must(t, w.DeleteBelow(1<<60))
	addTo(t, w, l, 0, len(l.offsets))
	must(t, w.Flush())
	x := keyindex.New(dir, nil)
	files, _, err := x.Files()
	must(t, err)
	edge := files[3].Header.EndOffset
	for _, c := range []struct {
		below int64
		left  int
	}{{edge, len(files) - 3}, {edge + 1, len(files) - 4}, {1 << 60, 1}} {
		must(t, w.DeleteBelow(c.below))
		if left, _, _ := x.Files(); len(left) != c.left {
			t.Errorf("%d of %d files left below %d, want %d", len(left), len(files), c.below, c.left)
		}
	}
	at := l.put(t, now, "T", "", "last", "")
	addTo(t, w, l, len(l.offsets)-1, len(l.offsets))
	must(t, w.Close())
	if got, r := whole(t, x, l, keyindex.Query{Topic: "T", Key: "last"}); r.Corrupt != nil || !slices.Equal(got, []int64{at}) {
		t.Error(got, r.Corrupt)
	}
}

// A corrupt last file stays as it is. New keys get a new file.
func TestWriterAfterCorruptFile(t *testing.T) {
	long.Slow(t)
	l := randomLog(t, rand.New(rand.NewPCG(9, 9)), 60)
	clean := build(l, 200, false).files[0].Image
	for at := range int64(keyindex.HeaderSize) {
		dir := fastDir(t)
		image := slices.Clone(clean)
		image[at] ^= 0x40
		path := filepath.Join(dir, name(0))
		writeFile(t, path, image)
		if files, _, _ := keyindex.New(dir, nil).Files(); files[0].Err == nil {
			continue // harmless: see TestFlipEveryBit
		}
		w := openWriter(t, dir, afterStop, 200)
		addTo(t, w, l, 0, len(l.offsets))
		must(t, w.Close())
		if again, _ := os.ReadFile(path); !bytes.Equal(again, image) {
			t.Fatal("the corrupt file was changed")
		}
		files, _, _ := keyindex.New(dir, nil).Files()
		if len(files) != 2 || files[1].Err != nil || files[1].Header != keyindex.ParseHeader(clean) {
			t.Fatalf("at %d: %+v", at, files)
		}
	}
	// Random bytes lead to an error or to a writer, but not to a panic.
	r := rand.New(rand.NewPCG(1, 1))
	for range 100 {
		dir := fastDir(t)
		image := slices.Clone(clean)
		for range 1 + r.IntN(30) {
			image[r.IntN(len(image))] = byte(r.IntN(256))
		}
		writeFile(t, filepath.Join(dir, name(0)), image[:len(image)-r.IntN(2)*r.IntN(len(image))])
		w, err := keyindex.OpenWriter(dir, 0, keyindex.WriterOptions{Lost: func(int64) error { return nil }})
		must(t, err)
		more := newLog()
		more.end = 1 << 40
		for range 50 {
			more.put(t, now, "T", "", "a b c", "")
		}
		addTo(t, w, more, 0, 50)
		_ = w.Flush()
		_ = w.Truncate(1<<40 + 500)
		_ = w.DeleteBelow(1 << 41)
		_ = w.Close()
	}
}

// A corrupt slot is reported once, and the keys go to a new file.
func TestFlushReportsCorruptSlot(t *testing.T) {
	l := newLog()
	for range 30 {
		l.put(t, now, "T", "", "a", "")
	}
	dir := fastDir(t)
	w := openWriter(t, dir, afterStop, 2000)
	addTo(t, w, l, 0, 20)
	must(t, w.Close())
	path, _ := filepath.Glob(filepath.Join(dir, "*"))
	w = openWriter(t, dir, afterStop, 2000)
	image, _ := os.ReadFile(path[0])
	at := keyindex.LayoutOf(2000).SlotAt(keyindex.Hash("T", "a") % 500)
	edit(image, at, 1500)
	writeFile(t, path[0], image)
	addTo(t, w, l, 20, 30)
	err := w.Flush()
	var bad *message.CorruptionError
	if !errors.As(err, &bad) || !errors.Is(err, keyindex.ErrSlot) || bad.Offset != at {
		t.Fatal(err)
	}
	must(t, w.Close())
	files, _, _ := keyindex.New(dir, nil).Files()
	if len(files) != 2 || files[1].Err != nil || files[1].Header.Keys() != 10 {
		t.Fatalf("%+v", files)
	}
}

// New names come after the existing ones, also if the clock was set back.
func TestWriterNames(t *testing.T) {
	dir := fastDir(t)
	l := liveLog(t, 20)
	writeFile(t, filepath.Join(dir, "99991231235959998"), build(l, 12, false).files[0].Image)
	w := openWriter(t, dir, afterStop, 12)
	addTo(t, w, l, 0, len(l.offsets))
	must(t, w.Close())
	names, _ := filepath.Glob(filepath.Join(dir, "*"))
	if len(names) != 3 || filepath.Base(names[1]) != "99991231235959999" || filepath.Base(names[2]) != "99991231235960000" {
		t.Error(names)
	}
	if err := w.Flush(); err == nil {
		t.Error("closed")
	}
}

// Readers use the directory while it is written.
func TestReadersBesideWriter(t *testing.T) {
	l := liveLog(t, 3000)
	l.scan(keyindex.Query{})
	dir := fastDir(t)
	x := keyindex.New(dir, nil)
	var done atomic.Bool
	var wg sync.WaitGroup
	w := openWriter(t, dir, afterStop, 1000)
	w.SetMaxBuffered(100)
	for n := range 3 {
		wg.Go(func() {
			for i := n; !done.Load() && !t.Failed(); i++ {
				q := keyindex.Query{Topic: "T", Key: []string{"a", "b", "c", "Aa"}[i%4], Max: 5000}
				got, r := whole(t, x, l, q)
				if want := l.scan(q); !slices.Equal(got, want) || r.Corrupt != nil {
					t.Errorf("%+v: %d, want %d, %v", q, len(got), len(want), r.Corrupt)
				}
				w.FilledTime()
				if i%20 == 0 {
					if _, bad := check(t, x, l); bad != nil {
						t.Error(bad)
					}
				}
			}
		})
	}
	addTo(t, w, l, 0, len(l.offsets))
	must(t, w.Close())
	done.Store(true)
	wg.Wait()
	equal(t, dir, build(l, 1000, false))
}

// After a failed sync the writer accepts nothing more, because no later sync would report the pages that the kernel
// dropped. A new writer starts with the last synced record.
func TestFailedSyncEndsWriter(t *testing.T) {
	l := liveLog(t, 100)
	dir := fastDir(t)
	w := openWriter(t, dir, afterStop, 32)
	addTo(t, w, l, 0, len(l.offsets))
	must(t, w.Flush())
	w.SetHook(func(int) (int, error) { return 0, errKilled })
	if err := w.Sync(); !errors.Is(err, errKilled) || w.FilledTime() != 0 {
		t.Fatal(err, w.FilledTime())
	}
	w.SetHook(nil)
	v := l.views[l.offsets[0]]
	for _, err := range []error{w.Sync(), w.Flush(), w.Add(&v), w.Truncate(0), w.Close()} {
		if !errors.Is(err, errKilled) {
			t.Error(err)
		}
	}
	w = openWriter(t, dir, 0, 32)
	addTo(t, w, l, 0, len(l.offsets))
	must(t, w.Close())
	equal(t, dir, build(l, 32, false))
	if w.FilledTime() == 0 {
		t.Error("no file is full")
	}
}

// Records of an ordinary store into files of the default size; no allocation per record.
func BenchmarkWriterAdd(b *testing.B) {
	l := newLog()
	const n = 20_000
	for i := range n {
		l.put(b, now+int64(i), "orders", fmt.Sprintf("7F0000010%023d", i), fmt.Sprintf("order%d", i), "t")
	}
	views := make([]message.View, n)
	for i, at := range l.offsets {
		views[i] = l.views[at]
	}
	w := openWriter(b, b.TempDir(), afterStop, 20_000_000)
	b.ReportAllocs()
	i, round := 0, int64(0)
	for b.Loop() {
		if i == n { // the same keys again, further on in the log
			i = 0
			round++
			b.StopTimer()
			for j := range views {
				views[j] = record(b, round*l.end+l.offsets[j], views[j].StoreTimestamp(), 0, "orders", string(views[j].Properties()))
			}
			b.StartTimer()
		}
		if err := w.Add(&views[i]); err != nil {
			b.Fatal(err)
		}
		i++
	}
	w.Kill()
}
