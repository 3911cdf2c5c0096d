package keyindex_test

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"

	"github.com/warmlog/warmlog/internal/store/keyindex"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// tester is a *testing.T, *testing.B or *rapid.T.
type tester interface {
	Helper()
	Fatal(...any)
	Fatalf(string, ...any)
}

// log is a commit log in memory.
type log struct {
	offsets  []int64
	views    map[int64]message.View
	min, end int64

	byKey map[[2]string][]int64 // physical offsets by topic and key, of the first keyed records
	keyed int
}

func newLog() *log { return &log{views: map[int64]message.View{}, byKey: map[[2]string][]int64{}} }

func (l *log) add(offset int64, v message.View, size int64) {
	l.offsets = append(l.offsets, offset)
	l.views[offset] = v
	l.end = offset + size
}

func (l *log) Record(offset int64) (message.View, error) {
	if offset < l.min || offset >= l.end {
		return message.View{}, fmt.Errorf("offset %d: %w", offset, keyindex.ErrGone)
	}
	v, ok := l.views[offset]
	if !ok {
		return v, message.ErrMagic
	}
	return v, nil
}

// record returns a record with encoded properties.
func record(tb tester, offset, storeTime int64, sysFlag int32, topic, properties string) message.View {
	tb.Helper()
	host := netip.MustParseAddrPort("127.0.0.1:1")
	rec := message.AppendRecord(nil, &message.Message{Topic: topic, BornHost: host, SysFlag: sysFlag}, host, false)
	message.Stamp(rec, 0, offset, storeTime, false)
	rec = append(rec[:len(rec)-2], byte(len(properties)>>8), byte(len(properties)))
	rec = append(rec, properties...)
	n := len(rec)
	copy(rec, []byte{byte(n >> 24), byte(n >> 16), byte(n >> 8), byte(n)})
	v, err := message.Decode(rec)
	if err != nil {
		tb.Fatal(err)
	}
	return v
}

// put appends a record with keys, and with a unique key if it is not empty.
func (l *log) put(tb tester, storeTime int64, topic, unique, keys, tag string) int64 {
	var props []byte
	for name, value := range map[string]string{message.PropUniqueKey: unique, message.PropKeys: keys, message.PropTags: tag} {
		if value != "" {
			props = message.AppendProperty(props, name, value)
		}
	}
	at := l.end
	v := record(tb, at, storeTime, 0, topic, string(props))
	l.add(at, v, int64(v.Size()))
	return at
}

// scan returns the results of a query from the log alone. With ranges it returns only records that begin in them.
func (l *log) scan(q keyindex.Query, in ...keyindex.Range) (found []int64) {
	if l.keyed < len(l.offsets) {
		for _, at := range l.offsets[l.keyed:] {
			v := l.views[at]
			for k := range v.IndexKeys() {
				name := [2]string{string(v.Topic()), string(k)}
				l.byKey[name] = append(l.byKey[name], at)
			}
		}
		l.keyed = len(l.offsets)
	}
	inside := func(at int64) bool {
		return in == nil || slices.ContainsFunc(in, func(r keyindex.Range) bool { return at >= r.From && at < r.To })
	}
	for _, at := range slices.Compact(slices.Clone(l.byKey[[2]string{q.Topic, q.Key}])) {
		v := l.views[at]
		if q.Matches(&v) != (v.StoreTimestamp() >= q.From && (q.To == 0 || v.StoreTimestamp() <= q.To)) {
			panic("Query.Matches and the scan disagree")
		}
		if store := v.StoreTimestamp(); at >= l.min && store >= q.From && (q.To == 0 || store <= q.To) && inside(at) {
			found = append(found, at)
		}
	}
	return found
}

// newest returns the last n of ascending offsets, and whether there are more.
func newest(offsets []int64, n int) ([]int64, bool) {
	if len(offsets) > n {
		return offsets[len(offsets)-n:], true
	}
	return offsets, false
}

// whole searches the index, and the log where the index does not cover it, as a store does.
func whole(tb tester, x *keyindex.Index, l *log, q keyindex.Query) ([]int64, keyindex.Result) {
	tb.Helper()
	q.LogMin, q.LogEnd = l.min, l.end
	r, err := x.Find(context.Background(), q, l)
	if err != nil {
		tb.Fatalf("%+v: %v", q, err)
	}
	if !slices.IsSorted(r.Offsets) || len(slices.Compact(slices.Clone(r.Offsets))) != len(r.Offsets) {
		tb.Fatalf("%+v: not ascending: %v", q, r.Offsets)
	}
	all := slices.Clone(r.Offsets)
	if r.Uncovered != nil {
		all = append(all, l.scan(q, r.Uncovered...)...)
	}
	slices.Sort(all)
	all, _ = newest(slices.Compact(all), cmp.Or(q.Max, keyindex.DefaultMax))
	return all, r
}

// indexer writes the index files of a log with the reference.
type indexer struct {
	layout keyindex.Layout
	tag    bool
	files  []*storetest.IndexFile
	hashes []int32
	left   int // maximum of further keys; negative: no limit
}

func (x *indexer) add(v *message.View) {
	if len(x.files) == 0 {
		x.files = append(x.files, storetest.NewIndexFile(x.layout, nil))
	}
	b := x.files[len(x.files)-1]
	if v.PhysicalOffset() < b.Header.EndOffset {
		return
	}
	x.hashes = keyindex.KeyHashes(x.hashes[:0], v, x.tag)
	for _, h := range x.hashes {
		if x.left == 0 {
			return
		}
		x.left--
		for !b.Add(h, v.PhysicalOffset(), v.StoreTimestamp()) {
			b = storetest.NewIndexFile(x.layout, &b.Header)
			x.files = append(x.files, b)
		}
	}
}

// name returns the name of index file i.
func name(i int) string { return fmt.Sprintf("%017d", 20261130000000000+i) }

// write writes the files into dir.
func (x *indexer) write(tb tester, dir string) string {
	tb.Helper()
	for i, b := range x.files {
		writeFile(tb, filepath.Join(dir, name(i)), b.Image)
	}
	return dir
}

func build(l *log, entries int, tag bool) *indexer {
	x := &indexer{layout: keyindex.LayoutOf(entries), tag: tag, left: -1}
	x.addAll(l)
	return x
}

func (x *indexer) addAll(l *log) {
	for _, at := range l.offsets {
		v := l.views[at]
		x.add(&v)
	}
}

func writeFile(tb tester, path string, b []byte) {
	tb.Helper()
	if err := os.WriteFile(path, b, 0o644); err != nil {
		tb.Fatal(err)
	}
}

// check compares index and log.
func check(tb tester, x *keyindex.Index, l *log) (keyindex.Summary, []*message.CorruptionError) {
	tb.Helper()
	var bad []*message.CorruptionError
	c, err := x.NewChecker(func(e *message.CorruptionError) { bad = append(bad, e) })
	if err != nil {
		tb.Fatal(err)
	}
	defer c.Close()
	for _, at := range l.offsets {
		if at >= l.min {
			v := l.views[at]
			c.Record(&v)
		}
	}
	sum := c.Finish(false)
	return sum, bad
}
