package keyindex_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/store/keyindex"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// edit changes one number of an image.
func edit(image []byte, at int64, v int32) {
	copy(image[at:], []byte{byte(v >> 24), byte(v >> 16), byte(v >> 8), byte(v)})
}

// The first mismatch of a file is reported with file, position and kind.
func TestCheckerReportsPositions(t *testing.T) {
	l := newLog()
	for i := range 12 {
		l.put(t, now+2000*int64(i)+300*int64(min(i, 1)), "T", "", []string{"a b", "c"}[i%2], "")
	}
	layout := keyindex.LayoutOf(28)
	x := build(l, 28, false)
	clean := x.files[0].Image
	entry := func(n int32) keyindex.Entry { return keyindex.ParseEntry(clean[layout.EntryAt(n):]) }
	slot := func(n int32) int64 { return layout.SlotAt(entry(n).Hash % layout.Slots) }
	last := keyindex.ParseHeader(clean).Keys() // 18: six times a, b, c
	if last != 18 || slot(last) == slot(last-1) || slot(last-1) == slot(last-2) {
		t.Fatalf("%d keys", last)
	}
	for _, c := range []struct {
		name string
		edit func(image []byte)
		kind error
		at   int64
	}{
		{"a slot without its newest", func(b []byte) { edit(b, slot(last), entry(last).Prev) }, keyindex.ErrHeader, slot(last)},
		{"an empty slot", func(b []byte) { edit(b, slot(last-1), 0) }, keyindex.ErrSlot, slot(last - 1)},
		{"a slot beyond the count", func(b []byte) { edit(b, slot(last-2), last+3) }, keyindex.ErrSlot, slot(last - 2)},
		{"a link", func(b []byte) { edit(b, layout.EntryAt(9)+16, entry(9).Prev-1) }, keyindex.ErrChain, layout.EntryAt(9) + 16},
		{"seconds", func(b []byte) { edit(b, layout.EntryAt(9)+12, 1) }, keyindex.ErrTime, layout.EntryAt(9) + 12},
		{"a hash", func(b []byte) { edit(b, layout.EntryAt(9), entry(9).Hash+7) }, keyindex.ErrWrongKey, layout.EntryAt(9)},
		{"a hash of another slot", func(b []byte) { edit(b, layout.EntryAt(7), entry(7).Hash+1) }, keyindex.ErrChain, layout.EntryAt(7) + 16},
		{"a negative hash", func(b []byte) { edit(b, layout.EntryAt(8), -5) }, keyindex.ErrChain, layout.EntryAt(8) + 16},
		{"an offset far away", func(b []byte) { edit(b, layout.EntryAt(9)+4, 1) }, keyindex.ErrPlace, layout.EntryAt(9) + 4},
	} {
		image := slices.Clone(clean)
		c.edit(image)
		dir := t.TempDir()
		writeFile(t, filepath.Join(dir, name(0)), image)
		_, bad := check(t, keyindex.New(dir, nil), l)
		if len(bad) != 1 || !errors.Is(bad[0], c.kind) || bad[0].Offset != c.at || bad[0].File != filepath.Join(dir, name(0)) || !errors.Is(bad[0], message.ErrCorrupt) {
			t.Errorf("%s: %v", c.name, bad)
		}
	}
}

// Keys that are missing, were added twice, or belong to another record.
func TestCheckerAgainstLog(t *testing.T) {
	l := newLog()
	for i := range 10 {
		l.put(t, now+int64(i), "T", "U", "a b", "tag")
	}
	all := func(put func(b *storetest.IndexFile, i int, h []int32, at, store int64)) string {
		b := storetest.NewIndexFile(keyindex.LayoutOf(100), nil)
		for i, at := range l.offsets {
			v := l.views[at]
			put(b, i, keyindex.KeyHashes(nil, &v, true), at, v.StoreTimestamp())
		}
		dir := t.TempDir()
		writeFile(t, filepath.Join(dir, name(0)), b.Image)
		return dir
	}
	in4 := func(f func(h []int32) []int32) func(int, []int32) []int32 {
		return func(i int, h []int32) []int32 {
			if i == 4 {
				return f(h)
			}
			return h
		}
	}
	for _, c := range []struct {
		name string
		put  func(i int, h []int32) []int32
		kind error
		want keyindex.Summary
	}{
		{"with tags", func(i int, h []int32) []int32 { return h }, nil, keyindex.Summary{Entries: 40}},
		{"without tags", func(i int, h []int32) []int32 { return h[:3] }, nil, keyindex.Summary{Entries: 30}},
		{"tags since an upgrade", func(i int, h []int32) []int32 { return h[:3+i/5] }, nil, keyindex.Summary{Entries: 35}},
		{"last record again", func(i int, h []int32) []int32 { return append(h, h[:4*(i/9)]...) }, nil, keyindex.Summary{Entries: 44}},
		{"unfinished record again", in4(func(h []int32) []int32 { return append(h[:2:2], h...) }), nil, keyindex.Summary{Entries: 42}},
		{"behind the log", func(i int, h []int32) []int32 { return h[:4*(7-min(i, 7))/max(1, 7-i)] }, nil, keyindex.Summary{Entries: 28, Behind: 9}},
		{"missing record", in4(func(h []int32) []int32 { return nil }), keyindex.ErrMissingKey, keyindex.Summary{Entries: 16, Outside: 15}},
		{"missing key", in4(func(h []int32) []int32 { return slices.Delete(h, 1, 2) }), keyindex.ErrMissingKey, keyindex.Summary{Entries: 19, Outside: 15}},
		{"missing last key", in4(func(h []int32) []int32 { return h[:2] }), keyindex.ErrMissingKey, keyindex.Summary{Entries: 18, Outside: 15}},
		{"additional key", in4(func(h []int32) []int32 { return append(h, 4711) }), keyindex.ErrWrongKey, keyindex.Summary{Entries: 20, Outside: 15}},
	} {
		dir := all(func(b *storetest.IndexFile, i int, h []int32, at, store int64) {
			for _, h := range c.put(i, h) {
				b.Add(h, at, store)
			}
		})
		sum, bad := check(t, keyindex.New(dir, nil), l)
		c.want.Files = 1
		if sum != c.want || (c.kind == nil) != (bad == nil) || c.kind != nil && (len(bad) != 1 || !errors.Is(bad[0], c.kind)) {
			t.Errorf("%s: %+v %v, want %+v", c.name, sum, bad, c.want)
		}
	}
	for _, i := range []int{4, 9} { // entries for which there is no record: within the log, and after its end
		dir := all(func(b *storetest.IndexFile, n int, hashes []int32, at, store int64) {
			for _, h := range hashes {
				b.Add(h, at, store)
			}
			if n == i {
				b.Add(hashes[0], at+1, store)
			}
		})
		if _, bad := check(t, keyindex.New(dir, nil), l); len(bad) != 1 || !errors.Is(bad[0], keyindex.ErrNoRecord) {
			t.Errorf("entry after record %d: %v", i, bad)
		}
	}
}

func TestCheckerClosesItsFiles(t *testing.T) {
	l := smallLog(t)
	dir := build(l, 28, false).write(t, t.TempDir())
	x := keyindex.New(dir, nil)
	c, err := x.NewChecker(func(e *message.CorruptionError) { t.Error(e) })
	if err != nil {
		t.Fatal(err)
	}
	v := l.views[0]
	c.Record(&v)
	c.Close()
	if fds, err := os.ReadDir("/proc/self/fd"); err == nil {
		for _, fd := range fds {
			if p, _ := os.Readlink("/proc/self/fd/" + fd.Name()); strings.HasPrefix(p, dir) {
				t.Errorf("%s is open", p)
			}
		}
	}
}

// An empty log does not contradict an index.
func TestCheckerWithoutLog(t *testing.T) {
	x := keyindex.New(build(smallLog(t), 28, false).write(t, t.TempDir()), nil)
	if sum, bad := check(t, x, newLog()); bad != nil || sum.Ahead != 13 {
		t.Errorf("%+v, %v", sum, bad)
	}
}

// A header of zeros in front of keys, as a lost first page leaves it.
func TestLostHeader(t *testing.T) {
	l := smallLog(t)
	image := build(l, 28, false).files[0].Image
	clear(image[:keyindex.HeaderSize])
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, name(0)), image)
	x := keyindex.New(dir, nil)
	sum, bad := check(t, x, l)
	if len(bad) != 1 || !errors.Is(bad[0], keyindex.ErrHeader) || sum.Outside == 0 {
		t.Errorf("%+v %v", sum, bad)
	}
	if got, r := whole(t, x, l, keyindex.Query{Topic: "T", Key: "a"}); len(got) != 4 || r.Offsets != nil || r.Corrupt == nil {
		t.Errorf("%v %+v", got, r)
	}
}
