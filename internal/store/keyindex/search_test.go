package keyindex_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/store/keyindex"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/message"
	"pgregory.net/rapid"
)

const now = int64(1_700_000_000_000) // ms

// Different keys can have the same hash, different pairs of topic and key can form the same "topic#key", and a tag is
// not a key.
func TestFindComparesKeys(t *testing.T) {
	l := newLog()
	l.put(t, now, "T", "U1", "Aa", "x")
	l.put(t, now, "T", "U2", "BB", "")
	l.put(t, now, "T", "U3", "BB Aa", "x")
	l.put(t, now, "T", "U4", minKey, "")
	l.put(t, now, "T#A", "U5", "B", "")
	l.put(t, now, "T", "U6", "A#B", "")
	l.put(t, now, "T", "U7", "T#x", "y")
	l.put(t, now, "T2", "U8", "Aa", "")
	l.put(t, now, "Aa", "U10", "k", "")
	l.put(t, now, "BB", "U11", "k", "")   // the same hash and the same key, but another topic
	l.put(t, now, "T", "Aa", "Aa Aa", "") // one record, three entries
	l.put(t, now, "T", "U9", "other", "")
	for _, tag := range []bool{false, true} {
		x := keyindex.New(build(l, 100, tag).write(t, t.TempDir()), nil)
		for _, q := range []keyindex.Query{
			{Topic: "T", Key: "Aa"}, {Topic: "T", Key: "BB"}, {Topic: "T", Key: minKey}, {Topic: "T", Key: "0"},
			{Topic: "T#A", Key: "B"}, {Topic: "T", Key: "A#B"}, {Topic: "T", Key: "B"}, {Topic: "T#A#B", Key: "x"},
			{Topic: "T", Key: "T#x"}, {Topic: "T", Key: "T#y"}, {Topic: "T", Key: "x"}, {Topic: "T2", Key: "Aa"},
			{Topic: "T2", Key: "BB"}, {Topic: "Aa", Key: "k"}, {Topic: "BB", Key: "k"}, {Topic: "T", Key: "U3"}, {Topic: "T", Key: "BB Aa"},
		} {
			q.LogEnd = l.end
			r, err := x.Find(context.Background(), q, l)
			if err != nil || r.Corrupt != nil {
				t.Fatalf("%+v: %v %v", q, err, r.Corrupt)
			}
			if want := l.scan(q); !slices.Equal(r.Offsets, want) {
				t.Errorf("tags %v, %+v: got %v, want %v", tag, q, r.Offsets, want)
			}
		}
	}
}

// counted counts the records that a search reads.
type counted struct {
	*log
	reads int
}

func (c *counted) Record(offset int64) (message.View, error) {
	c.reads++
	return c.log.Record(offset)
}

func TestFindReturnsTheNewest(t *testing.T) {
	long.Slow(t)
	l := newLog()
	const n = 100_000
	for i := range n {
		l.put(t, now+int64(i), "T", "", "BB", "")
	}
	for _, entries := range []int{n + 12, n/3 + 3} {
		x := keyindex.New(build(l, entries, false).write(t, t.TempDir()), nil)
		for _, limit := range []int{0, 1, 64, 1000, 40_000} {
			c := &counted{log: l}
			r, err := x.Find(context.Background(), keyindex.Query{Topic: "T", Key: "BB", Max: limit, LogEnd: l.end}, c)
			if err != nil {
				t.Fatal(err)
			}
			if limit == 0 {
				limit = keyindex.DefaultMax
			}
			want, _ := newest(l.offsets, limit)
			if !slices.Equal(r.Offsets, want) || r.SearchedFrom != want[0] || c.reads > limit+5 {
				t.Errorf("limit %d: %d found from %d, %d reads", limit, len(r.Offsets), r.SearchedFrom, c.reads)
			}
		}
		// A time long ago is found without reading the newer records.
		at := l.offsets[1000]
		v := l.views[at]
		c := &counted{log: l}
		r, err := x.Find(context.Background(), keyindex.Query{Topic: "T", Key: "BB", From: v.StoreTimestamp(), To: v.StoreTimestamp(), LogEnd: l.end}, c)
		if err != nil || !slices.Equal(r.Offsets, []int64{at}) || c.reads > 6000 {
			t.Errorf("one ms: %v, %v, %d reads", err, r.Offsets, c.reads)
		}
		// An expensive search ends early, and returns the offset from which on it is complete. Aa has the
		// hash of BB.
		c = &counted{log: l}
		r, err = x.Find(context.Background(), keyindex.Query{Topic: "T", Key: "Aa", LogEnd: l.end}, c)
		if err != nil || r.Offsets != nil || r.SearchedFrom < l.offsets[n/5] || c.reads > 70_000 {
			t.Errorf("%v, %d reads, complete from %d", err, c.reads, r.SearchedFrom)
		}
	}
}

func TestFindChecksTheQuery(t *testing.T) {
	l := newLog()
	long := strings.Repeat("k", 10<<10)
	l.put(t, now, "T", "U", "a", "")
	l.put(t, now, "T", "", long, "")
	l.put(t, now+5000, "T", "", "a", "")
	x := keyindex.New(build(l, 20, false).write(t, t.TempDir()), nil)
	for _, q := range []keyindex.Query{
		{Topic: "", Key: "a"}, {Topic: "T", Key: ""}, {Topic: "T", Key: "a", Max: -1}, {Topic: "T", Key: "a", LogMin: -1},
		{Topic: "T", Key: "a", LogMin: l.end + 1},
	} {
		if q.LogEnd = l.end; q.LogMin > 0 {
			q.LogMin++
		}
		if _, err := x.Find(context.Background(), q, l); err == nil {
			t.Errorf("%+v: %v", q, err)
		}
	}
	for _, c := range []struct {
		q    keyindex.Query
		want int
	}{
		{keyindex.Query{Topic: "T", Key: "a"}, 2},
		{keyindex.Query{Topic: "T", Key: long}, 1},
		{keyindex.Query{Topic: "T", Key: long + "k"}, 0},
		{keyindex.Query{Topic: "T", Key: strings.Repeat("k", 1<<16)}, 0},
		{keyindex.Query{Topic: strings.Repeat("t", 1<<16), Key: "a"}, 0},
		{keyindex.Query{Topic: "T", Key: "a", From: 6, To: 5}, 0},
		{keyindex.Query{Topic: "T", Key: "a", From: math.MinInt64, To: math.MaxInt64}, 2},
		{keyindex.Query{Topic: "T", Key: "a", From: math.MinInt64, To: -1}, 0},
		{keyindex.Query{Topic: "T", Key: "a", From: math.MaxInt64}, 0},
		{keyindex.Query{Topic: "T", Key: "a", From: now, To: now}, 1},
		{keyindex.Query{Topic: "T", Key: "a", From: now + 1, To: now + 4999}, 0},
		{keyindex.Query{Topic: "T", Key: "a", From: now + 5000, To: now + 5000}, 1},
		{keyindex.Query{Topic: "T", Key: "\xff\x00\n"}, 0},
	} {
		c.q.LogEnd = l.end
		r, err := x.Find(context.Background(), c.q, l)
		if err != nil || len(r.Offsets) != c.want {
			t.Errorf("%.80v: %d, %v; want %d", c.q, len(r.Offsets), err, c.want)
		}
	}
	for _, end := range []int64{l.offsets[2], l.offsets[2] + 1} { // the log as it was, and just after
		q := keyindex.Query{Topic: "T", Key: "a", LogMin: 1, LogEnd: end}
		r, err := x.Find(context.Background(), q, l)
		if want := l.offsets[2:][:end-l.offsets[2]]; err != nil || !slices.Equal(r.Offsets, want) {
			t.Errorf("from 1 to %d: %v, %v", end, r.Offsets, err)
		}
	}
	if r, err := x.Find(context.Background(), keyindex.Query{Topic: "T", Key: "a"}, l); err != nil || r.Offsets != nil || r.Uncovered != nil {
		t.Errorf("an empty log: %+v, %v", r, err)
	}
}

// fails is a log that cannot be read.
type fails struct{ err error }

func (f fails) Record(int64) (message.View, error) { return message.View{}, f.err }

func TestFindErrors(t *testing.T) {
	l := newLog()
	for range 4 {
		l.put(t, now, "T", "", "a", "")
	}
	dir := build(l, 20, false).write(t, t.TempDir())
	x := keyindex.New(dir, nil)
	q := keyindex.Query{Topic: "T", Key: "a", LogEnd: l.end}
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if _, err := x.Find(ctx, q, l); !errors.Is(err, context.Canceled) {
		t.Errorf("cancelled: %v", err)
	}
	if r, err := x.Find(context.Background(), q, fails{keyindex.ErrGone}); err != nil || r.Offsets != nil || r.Corrupt != nil {
		t.Errorf("all files removed: %+v, %v", r, err)
	}
	// Without a record at the offset of an entry, the index is corrupt, and the whole log uncovered.
	for _, f := range []fails{{message.ErrMagic}, {nil}, {&message.CorruptionError{File: "log", Err: message.ErrBodyCRC}}} {
		r, err := x.Find(context.Background(), q, f)
		if err != nil || r.Offsets != nil || len(r.Corrupt) != 1 || !errors.Is(r.Corrupt[0], keyindex.ErrNoRecord) ||
			r.Corrupt[0].File != filepath.Join(dir, name(0)) || message.KindName(r.Corrupt[0]) != "index-no-record" {
			t.Errorf("%v: %+v, %v", f.err, r, err)
		}
		if want := []keyindex.Range{{From: 0, To: l.end}}; !slices.Equal(r.Uncovered, want) {
			t.Errorf("uncovered %v", r.Uncovered)
		}
	}
	// Any other error ends the search, even if it names a position in a file.
	broken := errors.New("bad block")
	for _, f := range []fails{{broken}, {&message.CorruptionError{File: "log", Err: broken}}} {
		if _, err := x.Find(context.Background(), q, f); !errors.Is(err, broken) {
			t.Errorf("%v: %v", f.err, err)
		}
	}
}

// Other files in the directory are listed and ignored.
func TestOtherFilesAreIgnored(t *testing.T) {
	l := newLog()
	l.put(t, now, "T", "", "a", "")
	dir := build(l, 20, false).write(t, t.TempDir())
	for _, n := range []string{"README", ".20261130000000001", "20261130000000001.bak"} {
		writeFile(t, filepath.Join(dir, n), []byte("x"))
	}
	if err := os.Mkdir(filepath.Join(dir, name(7)), 0o755); err != nil {
		t.Fatal(err)
	}
	writeFile(t, filepath.Join(dir, name(8)), nil)                // just being made
	writeFile(t, filepath.Join(dir, name(9)), make([]byte, 1000)) // no size of an index file
	x := keyindex.New(dir, nil)
	files, notes, err := x.Files()
	if err != nil || len(notes) != 4 || len(files) != 3 {
		t.Fatalf("%d files, notes %q, %v", len(files), notes, err)
	}
	if files[0].Err != nil || files[0].Layout != keyindex.LayoutOf(20) || files[0].Header.Keys() != 1 || files[0].Size != 460 {
		t.Errorf("%+v", files[0])
	}
	if files[1].Err != nil || files[1].Size != 0 {
		t.Errorf("%+v", files[1])
	}
	if got, r := whole(t, x, l, keyindex.Query{Topic: "T", Key: "a"}); !slices.Equal(got, []int64{0}) {
		t.Errorf("%v %+v", got, r)
	}

	missing := filepath.Join(dir, "no", "such")
	x = keyindex.New(missing, nil)
	got, r := whole(t, x, l, keyindex.Query{Topic: "T", Key: "a"})
	if !slices.Equal(got, []int64{0}) || r.Offsets != nil || !slices.Equal(r.Uncovered, []keyindex.Range{{From: 0, To: l.end}}) {
		t.Errorf("missing directory: %v %+v", got, r)
	}
	if err := os.MkdirAll(missing, 0o755); err != nil {
		t.Fatal(err)
	}
	build(l, 20, false).write(t, missing)
	if _, r := whole(t, x, l, keyindex.Query{Topic: "T", Key: "a"}); !slices.Equal(r.Offsets, []int64{0}) {
		t.Errorf("a directory that was created later: %+v", r)
	}
}

func TestFindIgnoresUntrustedFiles(t *testing.T) {
	l := newLog()
	for i := range 30 {
		l.put(t, now+int64(i), "T", "", "a", "")
	}
	x := keyindex.New(build(l, 20, false).write(t, t.TempDir()), nil)
	q := keyindex.Query{Topic: "T", Key: "a", Trust: func(h keyindex.Header) bool { return h.EndTimestamp <= now+20 }}
	got, r := whole(t, x, l, q)
	if !slices.Equal(got, l.offsets) || len(r.Offsets) != 19 || r.Corrupt != nil || !slices.Equal(r.Uncovered, []keyindex.Range{{From: l.offsets[18], To: l.end}}) {
		t.Errorf("%d of %d, %+v", len(got), len(r.Offsets), r)
	}
}

// Files of RocketMQ's default size, and of brokers with another setting for one of the two numbers. Header, one slot and
// three entries are set, the rest is sparse.
func TestLayoutsOfRocketMQ(t *testing.T) {
	l := newLog()
	for i := range 3 {
		l.put(t, now+int64(i)*1000, "T", "", "a", "")
	}
	for _, layout := range []keyindex.Layout{
		keyindex.LayoutOf(20_000_000),
		{Slots: 5_000_001, Entries: 20_000_000},
		{Slots: 10_000_000, Entries: 20_000_000},
		{Slots: 5_000_000, Entries: 40_000_000},
	} {
		dir := t.TempDir()
		f, err := os.Create(filepath.Join(dir, name(0)))
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		put := func(b []byte, at int64) {
			if _, err := f.WriteAt(b, at); err != nil {
				t.Fatal(err)
			}
		}
		if err := f.Truncate(layout.Size()); err != nil {
			t.Skip("needs a file system with sparse files:", err)
		}
		h, last := keyindex.Hash("T", "a"), layout.Entries-1
		put(keyindex.Header{BeginTimestamp: now, EndTimestamp: now + 2000, BeginOffset: 0, EndOffset: l.offsets[2], SlotsUsed: 1, Count: layout.Entries}.Append(nil), 0)
		put(binary.BigEndian.AppendUint32(nil, uint32(last)), layout.SlotAt(h%layout.Slots))
		put(keyindex.Entry{Hash: h}.Append(nil), layout.EntryAt(1))
		put(keyindex.Entry{Hash: h, Offset: l.offsets[1], Seconds: 1, Prev: 1}.Append(nil), layout.EntryAt(last-1))
		put(keyindex.Entry{Hash: h, Offset: l.offsets[2], Seconds: 2, Prev: last - 1}.Append(nil), layout.EntryAt(last))
		x := keyindex.New(dir, nil)
		files, _, err := x.Files()
		if err != nil || files[0].Err != nil || files[0].Layout != layout {
			t.Fatalf("%+v, %v", files[0], err)
		}
		if _, r := whole(t, x, l, keyindex.Query{Topic: "T", Key: "a"}); !slices.Equal(r.Offsets, l.offsets) {
			t.Errorf("%+v", r)
		}
	}
}

// The seconds of an entry exclude its record only where they are reliable.
func TestFindByTime(t *testing.T) {
	l := newLog()
	var want []int64
	for _, store := range []int64{
		now, now + 10_000, now - 60_000, // a clock that was set back: 0 seconds
		now + 5_000,
		now + 40_000, // first of the next file: 35 s after the end of this one
		now + 100_000, now + 500, now + 200_000,
	} {
		l.put(t, store, "T", "", "a", "")
		want = append(want, store)
	}
	x := build(l, 4, false)
	if e := keyindex.ParseEntry(x.files[1].Image[x.layout.EntryAt(1):]); e.Seconds != 65 || len(x.files) != 3 {
		t.Fatalf("%+v", e)
	}
	index := keyindex.New(x.write(t, t.TempDir()), nil)
	for i, store := range want {
		for _, by := range []int64{0, 1, 999, 1000, 1999} {
			q := keyindex.Query{Topic: "T", Key: "a", From: store - by, To: store + by, LogEnd: l.end}
			r, err := index.Find(context.Background(), q, l)
			if err != nil || !slices.Equal(r.Offsets, l.scan(q)) || !slices.Contains(r.Offsets, l.offsets[i]) {
				t.Errorf("at %d within %d: %v, %v", store, by, r.Offsets, err)
			}
		}
	}
}

// Index and scan together return all records: in random logs and layouts, with a clock that is set back, with missing
// files, and with a truncated log.
func TestFindInRandomLogs(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		l := newLog()
		at := now
		keys := []string{"a", "Aa", "BB", "k1 k2", "k2  k1 Aa", "", minKey, "T#a"}
		for range rapid.IntRange(1, 120).Draw(t, "records") {
			at += rapid.Int64Range(-3000, 4000).Draw(t, "time")
			topic := rapid.SampledFrom([]string{"T", "T#T", "U"}).Draw(t, "topic")
			flag := rapid.SampledFrom([]int32{0, 0, 0, 4, 8, 12}).Draw(t, "flag")
			var props []byte
			if u := rapid.SampledFrom([]string{"", "u", "Aa"}).Draw(t, "unique"); u != "" {
				props = message.AppendProperty(props, message.PropUniqueKey, u)
			}
			if k := rapid.SampledFrom(keys).Draw(t, "keys"); k != "" {
				props = message.AppendProperty(props, message.PropKeys, k)
			}
			props = message.AppendProperty(props, message.PropTags, "a")
			v := record(t, l.end, at, flag, topic, string(props))
			l.add(l.end, v, int64(v.Size())+rapid.SampledFrom([]int64{0, 0, 50}).Draw(t, "blank"))
		}
		entries := rapid.IntRange(4, 60).Draw(t, "entries")
		x := build(l, entries, rapid.Bool().Draw(t, "tag"))
		dir, err := os.MkdirTemp("", "keyindex")
		if err != nil {
			t.Fatal(err)
		}
		defer os.RemoveAll(dir)
		x.write(t, dir)
		for i := range x.files {
			// The loss of a file with keys of a single record cannot be detected.
			if rapid.IntRange(0, 9).Draw(t, "lost") == 0 && entries > 8 {
				os.Remove(filepath.Join(dir, name(i)))
			}
		}
		l.min = rapid.SampledFrom(append([]int64{0, 0, 0}, l.offsets...)).Draw(t, "min")
		index := keyindex.New(dir, nil)
		for range 20 {
			q := keyindex.Query{
				Topic: rapid.SampledFrom([]string{"T", "T#T", "U", "V"}).Draw(t, "topic"),
				Key:   rapid.SampledFrom([]string{"a", "Aa", "BB", "k1", "k2", minKey, "T#a", "u"}).Draw(t, "key"),
				From:  rapid.Int64Range(now-10_000, now+30_000).Draw(t, "from"),
				To:    rapid.OneOf(rapid.Just(int64(0)), rapid.Int64Range(now-10_000, now+60_000)).Draw(t, "to"),
				Max:   rapid.IntRange(1, 30).Draw(t, "max"),
			}
			if rapid.Bool().Draw(t, "all times") {
				q.From, q.To = 0, 0
			}
			got, r := whole(t, index, l, q)
			want, _ := newest(l.scan(q), q.Max)
			if q.To != 0 && q.From > q.To {
				want = nil
			}
			if !slices.Equal(got, want) || r.Corrupt != nil {
				t.Fatalf("%+v: got %v (%+v), want %v", q, got, r, want)
			}
		}
		if _, bad := check(t, index, l); bad != nil {
			t.Fatal(bad)
		}
	})
}

// BenchmarkFind searches for a key of one record, for the newest and the oldest 64 records of a common key, and for a key
// that does not exist. The files are in the page cache.
func BenchmarkFind(b *testing.B) {
	l := newLog()
	const n = 200_000
	for i := range n {
		keys := fmt.Sprintf("k%d", i)
		if i%10 == 0 {
			keys += " hot"
		}
		l.put(b, now+int64(i), "orders", "", keys, "")
	}
	for _, files := range []int{1, 20} {
		dir := b.TempDir()
		build(l, (n+n/10)/files+100, false).write(b, dir)
		x := keyindex.New(dir, nil)
		for _, c := range []struct {
			name string
			q    keyindex.Query
			want int
		}{
			{"newest", keyindex.Query{Key: fmt.Sprintf("k%d", n-5)}, 1},
			{"oldest", keyindex.Query{Key: "k5"}, 1},
			{"hot64", keyindex.Query{Key: "hot"}, 64},
			{"old64", keyindex.Query{Key: "hot", From: 1, To: now + 630}, 64},
			{"none", keyindex.Query{Key: "nothing"}, 0},
		} {
			c.q.Topic, c.q.LogEnd = "orders", l.end
			b.Run(fmt.Sprintf("files=%d/%s", files, c.name), func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					r, err := x.Find(context.Background(), c.q, l)
					if err != nil || len(r.Offsets) != c.want || r.Corrupt != nil {
						b.Fatalf("%d, %v, %v", len(r.Offsets), err, r.Corrupt)
					}
				}
			})
		}
	}
}
