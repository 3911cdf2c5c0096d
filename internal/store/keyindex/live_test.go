package keyindex_test

import (
	"encoding/binary"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/warmlog/warmlog/internal/store/keyindex"
	"github.com/warmlog/warmlog/internal/testing/long"
)

// writer writes index files as RocketMQ does: one number after the other, in the order of IndexFile.putKey. It calls
// pause before each write.
type writer struct {
	t      *testing.T
	dir    string
	layout keyindex.Layout
	f      *os.File
	head   keyindex.Header
	files  int
	pause  func()
}

func (w *writer) put(b []byte, at int64) {
	w.pause()
	if _, err := w.f.WriteAt(b, at); err != nil {
		w.t.Error(err)
	}
}

func (w *writer) put32(v int32, at int64) { w.put(binary.BigEndian.AppendUint32(nil, uint32(v)), at) }
func (w *writer) put64(v int64, at int64) { w.put(binary.BigEndian.AppendUint64(nil, uint64(v)), at) }

func (w *writer) create() {
	if w.f != nil {
		w.f.Close()
	}
	var err error
	if w.f, err = os.Create(filepath.Join(w.dir, name(w.files))); err != nil {
		w.t.Fatal(err)
	}
	w.files++
	w.pause()
	if err := w.f.Truncate(w.layout.Size()); err != nil {
		w.t.Fatal(err)
	}
	w.head = keyindex.Header{BeginOffset: w.head.EndOffset, EndOffset: w.head.EndOffset, BeginTimestamp: w.head.EndTimestamp, EndTimestamp: w.head.EndTimestamp}
	w.put64(w.head.BeginOffset, 16)
	w.put64(w.head.EndOffset, 24)
	w.put64(w.head.BeginTimestamp, 0)
	w.put64(w.head.EndTimestamp, 8)
	w.head.Count = 1
}

func (w *writer) key(hash int32, offset, store int64) {
	if w.f == nil || w.head.Count >= w.layout.Entries {
		w.create()
	}
	n, at := w.head.Count, w.layout.SlotAt(hash%w.layout.Slots)
	var b [4]byte
	if _, err := w.f.ReadAt(b[:], at); err != nil {
		w.t.Error(err)
	}
	prev := int32(binary.BigEndian.Uint32(b[:]))
	w.put32(hash, w.layout.EntryAt(n))
	w.put64(offset, w.layout.EntryAt(n)+4)
	w.put32(keyindex.Seconds(w.head.BeginTimestamp, store), w.layout.EntryAt(n)+12)
	w.put32(prev, w.layout.EntryAt(n)+16)
	w.put32(n, at)
	if n <= 1 {
		w.head.BeginOffset, w.head.BeginTimestamp = offset, store
		w.put64(offset, 16)
		w.put64(store, 0)
	}
	if prev == 0 {
		w.head.SlotsUsed++
		w.put32(w.head.SlotsUsed, 32)
	}
	w.head.Count++
	w.put32(w.head.Count, 36)
	w.head.EndOffset, w.head.EndTimestamp = offset, store
	w.put64(offset, 24)
	w.put64(store, 8)
}

func liveLog(t *testing.T, n int) *log {
	l := newLog()
	for i := range n {
		l.put(t, now+150*int64(i)-2000*int64(i%17/16), "T", "", []string{"a b", "c", "Aa BB a", "", "a a"}[i%5], "")
	}
	return l
}

// Between any two writes of RocketMQ, and so after a kill, searches return complete results and find no corruption.
func TestReadBetweenWrites(t *testing.T) {
	long.WithoutRace(t)
	long.Slow(t)
	l := liveLog(t, 40)
	dir := t.TempDir()
	x := keyindex.New(dir, nil)
	moments := 0
	w := &writer{t: t, dir: dir, layout: keyindex.Layout{Slots: 3, Entries: 12}}
	w.pause = func() {
		moments++
		for _, fresh := range []*keyindex.Index{x, keyindex.New(dir, nil)} {
			for _, key := range []string{"a", "c", "Aa", "b", "z"} {
				for _, q := range []keyindex.Query{{Topic: "T", Key: key}, {Topic: "T", Key: key, From: now + 1000, To: now + 3000}, {Topic: "T", Key: key, Max: 3}} {
					got, r := whole(t, fresh, l, q)
					want := l.scan(q)
					if q.Max > 0 {
						want, _ = newest(want, q.Max)
					}
					if !slices.Equal(got, want) || r.Corrupt != nil {
						t.Fatalf("moment %d, header %+v, %+v: got %v, want %v, %+v", moments, w.head, q, got, want, r)
					}
				}
			}
		}
		if sum, bad := check(t, x, l); bad != nil {
			t.Fatalf("moment %d, header %+v: %v, %+v", moments, w.head, bad, sum)
		}
	}
	for _, at := range l.offsets {
		v := l.views[at]
		for _, h := range keyindex.KeyHashes(nil, &v, false) {
			w.key(h, at, v.StoreTimestamp())
		}
	}
	w.f.Close()
	t.Logf("%d moments, %d files", moments, w.files)
}

// A writer adds keys after the header was read and before the slot is. Results are still right. Trust is
// called at that moment.
func TestWriteBetweenReads(t *testing.T) {
	l := liveLog(t, 200)
	w := &writer{t: t, dir: t.TempDir(), layout: keyindex.Layout{Slots: 250, Entries: 1000}, pause: func() {}}
	next := 0
	put := func(n int) {
		for ; n > 0 && next < len(l.offsets); n-- {
			v := l.views[l.offsets[next]]
			for _, h := range keyindex.KeyHashes(nil, &v, false) {
				w.key(h, l.offsets[next], v.StoreTimestamp())
			}
			next++
		}
	}
	put(10)
	x := keyindex.New(w.dir, nil)
	for next < len(l.offsets) {
		q := keyindex.Query{Topic: "T", Key: "a", Max: 1000, Trust: func(keyindex.Header) bool { put(3); return true }}
		if got, r := whole(t, x, l, q); !slices.Equal(got, l.scan(q)) || r.Corrupt != nil {
			t.Fatalf("%d put: %d, want %d, %v", next, len(got), len(l.scan(q)), r.Corrupt)
		}
	}
	w.f.Close()
}

// pausedFile calls pause before each read.
type pausedFile struct {
	*os.File
	pause func()
}

func (f pausedFile) ReadAt(b []byte, at int64) (int, error) {
	f.pause()
	return f.File.ReadAt(b, at)
}

// A new file gets its first keys after a reader has read its header. That is no lost header.
func TestFirstKeysBetweenReads(t *testing.T) {
	w := &writer{t: t, dir: t.TempDir(), layout: keyindex.Layout{Slots: 3, Entries: 12}, pause: func() {}}
	w.create()
	defer w.f.Close()
	reads := 0
	files, _, err := keyindex.New(w.dir, func(f *os.File) io.ReaderAt {
		return pausedFile{f, func() {
			if reads++; reads == 2 {
				for offset := range int64(11) {
					w.key(1, 100*offset, now)
				}
			}
		}}
	}).Files()
	if err != nil || files[0].Err != nil || reads < 2 {
		t.Errorf("%+v after %d reads, %v", files, reads, err)
	}
}

func TestReadBesideRocketMQ(t *testing.T) {
	l := liveLog(t, 3000)
	l.scan(keyindex.Query{}) // before other goroutines use the log
	dir := t.TempDir()
	x := keyindex.New(dir, nil)
	var done atomic.Bool
	var wg sync.WaitGroup
	for n := range 3 {
		wg.Go(func() {
			for i := n; !done.Load(); i++ {
				q := keyindex.Query{Topic: "T", Key: []string{"a", "b", "c", "Aa"}[i%4], Max: 5000}
				got, r := whole(t, x, l, q)
				if want := l.scan(q); !slices.Equal(got, want) || r.Corrupt != nil {
					t.Errorf("%+v: %d, want %d, %v", q, len(got), len(want), r.Corrupt)
					return
				}
				if i%20 > 0 {
					continue
				}
				if _, bad := check(t, x, l); bad != nil {
					t.Error(bad)
					return
				}
			}
		})
	}
	w := &writer{t: t, dir: dir, layout: keyindex.Layout{Slots: 250, Entries: 1000}, pause: func() {}}
	for _, at := range l.offsets {
		v := l.views[at]
		for _, h := range keyindex.KeyHashes(nil, &v, false) {
			w.key(h, at, v.StoreTimestamp())
		}
	}
	w.f.Close()
	done.Store(true)
	wg.Wait()
	if sum, bad := check(t, x, l); bad != nil || sum.Behind != 0 || sum.Files != w.files {
		t.Errorf("%+v %v", sum, bad)
	}
}
