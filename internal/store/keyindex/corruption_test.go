package keyindex_test

import (
	"cmp"
	"errors"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/store/keyindex"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/message"
)

// smallLog returns a log of several seconds, with keys and tags of equal hash. They fill most of a file of layout small.
var small = keyindex.LayoutOf(28)

func smallLog(t *testing.T) *log {
	l := newLog()
	l.put(t, now-500, "T", "", "", "") // no key: the index begins above the log
	for i, keys := range []string{"a", "Aa", "", "BB a", "k1", "a", minKey, "a", "Aa BB"} {
		unique := ""
		if i%3 == 0 {
			unique = "U"
		}
		l.put(t, now+700*int64(i), "T", unique, keys, "a")
	}
	return l
}

// queries returns searches for all keys of smallLog, for some strings that are no keys, with limits of time and number.
func queries() (all []keyindex.Query) {
	for _, key := range []string{"a", "Aa", "BB", "k1", minKey, "U", "T#a"} {
		all = append(all, keyindex.Query{Topic: "T", Key: key}, keyindex.Query{Topic: "T", Key: key, From: now + 2000, To: now + 5500})
	}
	return append(all, keyindex.Query{Topic: "T", Key: "a", Max: 2}, keyindex.Query{Topic: "T", Key: "Aa", Max: 1})
}

// corruptionTest writes an image into dir and compares all results with the log. It returns whether a result was
// incomplete, whether Find reported corruption, and the errors of the Checker. Corruption may hide records. A result that
// does not match the query fails the test.
func corruptionTest(t *testing.T, dir string, l *log, image []byte, what string) (wrong, named bool, bad []*message.CorruptionError) {
	t.Helper()
	writeFile(t, filepath.Join(dir, name(0)), image)
	x := keyindex.New(dir, nil)
	for _, q := range queries() {
		got, r := whole(t, x, l, q)
		truth := l.scan(q)
		for _, at := range got {
			if !slices.Contains(truth, at) {
				t.Fatalf("%s: %+v: %d does not match", what, q, at)
			}
		}
		want, _ := newest(truth, cmp.Or(q.Max, keyindex.DefaultMax))
		if !slices.Equal(got, want) {
			wrong = true
			if r.Corrupt != nil {
				t.Errorf("%s: %+v: got %v, want %v, although %v", what, q, got, want, r.Corrupt)
			}
		}
		named = named || r.Corrupt != nil
	}
	_, bad = check(t, x, l)
	return wrong, named, bad
}

// part returns the name of the field at a position of the file.
func part(at, keys int64) string {
	l := small
	switch entry := (at - l.EntryAt(0)) / 20; {
	case at < 40:
		return []string{"begin time", "end time", "begin offset", "end offset", "used and count"}[at/8]
	case at < l.EntryAt(0):
		return "slot"
	case entry == 0:
		return "entry 0"
	case entry > keys:
		return "free"
	case entry == 1 && (at-l.EntryAt(1))/4 == 3:
		return "seconds of entry 1"
	}
	switch f := (at - l.EntryAt(0)) % 20; {
	case f < 4:
		return "hash"
	case f < 12:
		return "offset"
	case f < 16:
		return "seconds"
	}
	return "prev"
}

// A flipped bit never leads to wrong results. If results are incomplete, the Checker reports the corruption.
// Find cannot detect some changes of slots, links, hashes and times.
func TestFlipEveryBit(t *testing.T) {
	long.Slow(t)
	l := smallLog(t)
	x := build(l, 28, true)
	clean := x.files[0].Image
	keys, dir := int64(x.files[0].Header.Keys()), fastDir(t)
	if wrong, named, bad := corruptionTest(t, dir, l, clean, "clean"); wrong || named || bad != nil {
		t.Fatal(wrong, named, bad)
	}
	silent, unseen := map[string]int{}, map[string]int{}
	for bit := range len(clean) * 8 {
		p := part(int64(bit/8), keys)
		if testing.Short() && bit%7 != 0 || p == "free" && bit%8 != 0 {
			continue
		}
		image := slices.Clone(clean)
		image[bit/8] ^= 1 << (bit % 8)
		wrong, named, bad := corruptionTest(t, dir, l, image, p)
		if wrong {
			silent[p]++
			if bad == nil {
				t.Errorf("%s, bit %d: an incomplete result, and the checker reports nothing", p, bit)
			}
		}
		if bad == nil && !named {
			unseen[p]++
		}
	}
	t.Logf("%d keys; not detected by Find: %v; not detected at all, and harmless: %v", keys, silent, unseen)
	for p := range silent {
		if !slices.Contains([]string{"slot", "prev", "hash", "seconds"}, p) {
			t.Errorf("Find does not detect corruption of: %s", p)
		}
	}
	for p := range unseen {
		// A killed RocketMQ leaves a count that is lower by one, and the end offset of the entry before. An end time that
		// is wrong by less than a second changes no result.
		if !slices.Contains([]string{"entry 0", "free", "seconds of entry 1", "end time", "end offset", "used and count"}, p) {
			t.Errorf("corruption is not detected: %s", p)
		}
	}
}

// The same holds for each number of the file at its limits.
func TestEveryNumberAtItsLimits(t *testing.T) {
	long.Slow(t)
	l := smallLog(t)
	x := build(l, 28, true)
	clean := x.files[0].Image
	keys, dir := int64(x.files[0].Header.Keys()), fastDir(t)
	for at := int64(0); at+4 <= int64(len(clean)); at += 4 {
		for _, v := range []uint32{0, 1, 2, uint32(keys), uint32(keys) + 1, uint32(keys) + 2, 25, 26, math.MaxInt32, 1 << 31, math.MaxUint32} {
			image := slices.Clone(clean)
			copy(image[at:], []byte{byte(v >> 24), byte(v >> 16), byte(v >> 8), byte(v)})
			p := part(at, keys)
			if wrong, _, bad := corruptionTest(t, dir, l, image, p); wrong && bad == nil {
				t.Errorf("%s at %d set to %#x: an incomplete result, and the checker reports nothing", p, at, v)
			}
		}
	}
}

func TestFindReportsCycle(t *testing.T) {
	l := newLog()
	for range 10 {
		l.put(t, now, "T", "", "a", "")
	}
	x := build(l, 20, false)
	image := slices.Clone(x.files[0].Image)
	at := x.layout.EntryAt(4)
	for _, prev := range []byte{4, 5, 10, 11, 19} {
		image[at+19] = prev
		dir := t.TempDir()
		writeFile(t, filepath.Join(dir, name(0)), image)
		got, r := whole(t, keyindex.New(dir, nil), l, keyindex.Query{Topic: "T", Key: "a"})
		if !slices.Equal(got, l.offsets) || r.Offsets != nil || len(r.Corrupt) != 1 || !errors.Is(r.Corrupt[0], keyindex.ErrChain) || r.Corrupt[0].Offset != at+16 {
			t.Errorf("entry 4 links to %d: %v, %+v", prev, got, r)
		}
	}
}

// Find reports corruption with its position. The results remain complete, because the caller scans the log.
func TestFindReportsPositions(t *testing.T) {
	l := newLog()
	for i := range 12 {
		l.put(t, now+2000*int64(i)+300*int64(min(i, 1)), "T", "", []string{"a b", "c"}[i%2], "")
	}
	layout := keyindex.LayoutOf(28)
	clean := build(l, 28, false).files[0].Image
	slot := func(key string) int64 { return layout.SlotAt(keyindex.Hash("T", key) % layout.Slots) }
	at := func(n int32) int64 { return layout.EntryAt(n) } // a, b, c, a, b, c, ...
	for _, c := range []struct {
		name string
		edit func(image []byte)
		kind error
		at   int64
	}{
		{"slot beyond the count", func(b []byte) { edit(b, slot("a"), 20) }, keyindex.ErrSlot, slot("a")},
		{"slot of another chain", func(b []byte) { edit(b, slot("a"), 14) }, keyindex.ErrChain, at(14)},
		{"hash of another chain", func(b []byte) { edit(b, at(10), 1) }, keyindex.ErrChain, at(10)},
		{"negative hash", func(b []byte) { edit(b, at(10), -7) }, keyindex.ErrChain, at(10)},
		{"link upwards", func(b []byte) { edit(b, at(10)+16, 13) }, keyindex.ErrChain, at(10) + 16},
		{"negative link", func(b []byte) { edit(b, at(10)+16, -1) }, keyindex.ErrChain, at(10) + 16},
		{"offset above the file", func(b []byte) { edit(b, at(10)+4, 1) }, keyindex.ErrPlace, at(10) + 4},
		{"offset below the next in the chain", func(b []byte) { edit(b, at(10)+8, int32(l.offsets[2])); edit(b, at(10)+12, 4) }, keyindex.ErrPlace, at(7) + 4},
		{"offset of a record without the key", func(b []byte) { edit(b, at(10)+8, int32(l.offsets[5])); edit(b, at(10)+12, 10) }, keyindex.ErrWrongKey, at(10)},
		{"offset of no record", func(b []byte) { edit(b, at(10)+8, int32(l.offsets[6]+1)) }, keyindex.ErrNoRecord, at(10) + 4},
		{"seconds", func(b []byte) { edit(b, at(10)+12, 3) }, keyindex.ErrTime, at(10) + 12},
		{"negative seconds", func(b []byte) { edit(b, at(10)+12, -3) }, keyindex.ErrTime, at(10) + 12},
	} {
		image := slices.Clone(clean)
		c.edit(image)
		dir := t.TempDir()
		writeFile(t, filepath.Join(dir, name(0)), image)
		q := keyindex.Query{Topic: "T", Key: "a"}
		got, r := whole(t, keyindex.New(dir, nil), l, q)
		if !slices.Equal(got, l.scan(q)) || r.Offsets != nil || len(r.Corrupt) != 1 || !errors.Is(r.Corrupt[0], c.kind) || r.Corrupt[0].Offset != c.at {
			t.Errorf("%s: %v, %+v", c.name, got, r)
		}
		// Other chains of the file can still be used.
		if _, r := whole(t, keyindex.New(dir, nil), l, keyindex.Query{Topic: "T", Key: "c"}); len(r.Offsets) != 6 || r.Corrupt != nil {
			t.Errorf("%s, another key: %+v", c.name, r)
		}
	}
}

func TestFindUsesFilesBesideCorruptOne(t *testing.T) {
	l := newLog()
	for i := range 50 {
		l.put(t, now+int64(i), "T", "", "a", "")
	}
	x := build(l, 12, false)
	dir := x.write(t, t.TempDir())
	image := slices.Clone(x.files[2].Image)
	image[16] = 1 // the begin offset
	writeFile(t, filepath.Join(dir, name(2)), image)
	index := keyindex.New(dir, nil)
	got, r := whole(t, index, l, keyindex.Query{Topic: "T", Key: "a"})
	if !slices.Equal(got, l.offsets) || len(r.Offsets) != 39 || len(r.Corrupt) != 1 || r.Corrupt[0].File != filepath.Join(dir, name(2)) || !errors.Is(r.Corrupt[0], keyindex.ErrHeader) {
		t.Errorf("%d, %d: %+v", len(got), len(r.Offsets), r)
	}
	want := []keyindex.Range{
		{From: l.offsets[10], To: l.offsets[11] + 1}, // the last and the first record of adjacent files that share no record
		{From: l.offsets[21], To: l.offsets[33] + 1},
		{From: l.offsets[43], To: l.offsets[44] + 1},
		{From: l.offsets[49], To: l.end},
	}
	if !slices.Equal(r.Uncovered, want) {
		t.Errorf("uncovered %v, want %v", r.Uncovered, want)
	}
	sum, bad := check(t, index, l)
	if len(bad) != 1 || sum.Files != 4 || sum.Outside != 11 {
		t.Errorf("%+v %v", sum, bad)
	}
}

// A full file is examined again after it was changed.
func TestFullFileIsExaminedAgain(t *testing.T) {
	l := newLog()
	for range 10 {
		l.put(t, now, "T", "", "a", "")
	}
	x := build(l, 12, false)
	dir := x.write(t, t.TempDir())
	index := keyindex.New(dir, nil)
	if _, r := whole(t, index, l, keyindex.Query{Topic: "T", Key: "a"}); len(r.Offsets) != 10 || r.Corrupt != nil {
		t.Fatalf("%+v", r)
	}
	f, err := os.OpenFile(filepath.Join(dir, name(0)), os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for _, v := range []byte{1, 0} {
		time.Sleep(20 * time.Millisecond) // file times may be as coarse as the clock's tick
		if _, err := f.WriteAt([]byte{v}, 24); err != nil {
			t.Fatal(err)
		}
		files, _, err := index.Files()
		if err != nil || (files[0].Err != nil) != (v == 1) {
			t.Errorf("%d: %v, %v", v, files[0].Err, err)
		}
	}
}

// Results remain complete while files are truncated, removed, replaced and restored.
func TestFindWhileFilesChange(t *testing.T) {
	l := newLog()
	for i := range 3000 {
		l.put(t, now+int64(i), "T", "", []string{"a", "b c", "d"}[i%3], "")
	}
	x := build(l, 400, false)
	dir := x.write(t, t.TempDir())
	index := keyindex.New(dir, nil)
	var stop atomic.Bool
	var wg sync.WaitGroup
	for range 3 {
		wg.Go(func() {
			r := newLog() // an own log, because maps are not safe for concurrent use
			r.offsets, r.views, r.min, r.end = l.offsets, l.views, l.min, l.end
			for i := 0; !stop.Load(); i++ {
				q := keyindex.Query{Topic: "T", Key: string("abcde"[i%5]), Max: 5000}
				got, res := whole(t, index, r, q)
				if want := r.scan(q); !slices.Equal(got, want) {
					t.Errorf("%+v: %d of %d, %+v", q, len(got), len(want), res.Corrupt)
					return
				}
				if i%10 == 0 {
					check(t, index, r)
				}
			}
		})
	}
	size := int64(len(x.files[0].Image))
	for i := range 150 {
		n := i % len(x.files)
		path := filepath.Join(dir, name(n))
		var err error
		switch i % 6 {
		case 0:
			err = os.Truncate(path, 0)
		case 1:
			err = os.Truncate(path, size/2)
		case 2:
			err = os.Truncate(path, size-7)
		case 3:
			err = os.Remove(path)
		case 4: // another file under the name
			writeFile(t, path+".new", x.files[(n+1)%len(x.files)].Image)
			err = os.Rename(path+".new", path)
		case 5:
			err = os.Truncate(path, 20)
		}
		if err != nil {
			t.Error(err)
		}
		writeFile(t, path+".new", x.files[n].Image)
		if err := os.Rename(path+".new", path); err != nil {
			t.Error(err)
		}
	}
	stop.Store(true)
	wg.Wait()
}
