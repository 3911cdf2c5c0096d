package faults_test

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// keyed is a store of messages with keys, with an exhaustive search to compare with.
type keyed struct {
	*storetest.Store
	keys [][]string // of each record in All
}

func newKeyed(t testing.TB, o storetest.Options) *keyed {
	return &keyed{Store: storetest.New(t, t.TempDir(), o)}
}

func (k *keyed) put(topic, unique, keys string, sysFlag int32, body int) storetest.Record {
	m := &message.Message{Topic: topic, Keys: keys, SysFlag: sysFlag, Body: storetest.Body(topic, 0, 0, body)}
	var all []string
	if unique != "" {
		m.Properties = []message.Property{{Name: message.PropUniqueKey, Value: unique}}
		all = []string{unique}
	}
	r := k.Put(m)
	if sysFlag&message.SysFlagTransactionMask == message.SysFlagRollback {
		all = nil
	} else {
		for _, key := range strings.Split(keys, " ") {
			if key != "" {
				all = append(all, key)
			}
		}
	}
	k.keys = append(k.keys, all)
	return r
}

// answer returns the newest q.Max offsets of an exhaustive search.
func (k *keyed) answer(q warmlog.KeyQuery) (offsets []int64, more bool) {
	for i, r := range k.All {
		if r.Topic == q.Topic && slices.Contains(k.keys[i], q.Key) && r.Time >= q.From && (q.To == 0 || r.Time <= q.To) {
			offsets = append(offsets, r.Offset)
		}
	}
	if q.Max == 0 {
		q.Max = 64
	}
	if n := len(offsets) - q.Max; n > 0 {
		return offsets[n:], true
	}
	return offsets, false
}

func (k *keyed) compare(t *testing.T, store *warmlog.Store, q warmlog.KeyQuery) {
	t.Helper()
	offsets, more := k.answer(q)
	got, err := store.FindByKey(context.Background(), q)
	if err != nil || fmt.Sprint(got.Offsets) != fmt.Sprint(offsets) || got.More != more {
		if len(q.Key) > 50 {
			q.Key = q.Key[:50] + "…"
		}
		t.Errorf("%+v: %v\n got %+v\nwant %v, more %v", q, err, got, offsets, more)
	}
}

// states are states of an index. The answers are the same in all of them.
var states = map[string]func(t *testing.T, k *keyed){
	"sound":   func(t *testing.T, k *keyed) { k.Close() },
	"missing": func(t *testing.T, k *keyed) { k.Close(); must(t, os.RemoveAll(k.Paths.Index())) },
	"empty": func(t *testing.T, k *keyed) {
		k.Close()
		for _, f := range k.IndexFiles() {
			must(t, os.Remove(f))
		}
	},
	"behind":                func(t *testing.T, k *keyed) { k.Close(); all := k.IndexFiles(); must(t, os.Remove(all[len(all)-1])) },
	"without its beginning": func(t *testing.T, k *keyed) { k.Close(); must(t, os.Remove(k.IndexFiles()[0])) },
	"with a hole":           func(t *testing.T, k *keyed) { k.Close(); must(t, os.Remove(k.IndexFiles()[1])) },
	"short":                 func(t *testing.T, k *keyed) { k.Close(); must(t, os.Truncate(k.IndexFiles()[1], 1000)) },
	"corrupt": func(t *testing.T, k *keyed) {
		k.Close()
		path := k.IndexFiles()[1]
		st, err := os.Stat(path)
		must(t, err)
		storetest.WriteAt(t, path, st.Size()/3, storetest.Body("noise", 0, 0, int(st.Size()/3)))
	},
	"all of it corrupt": func(t *testing.T, k *keyed) {
		k.Close()
		for _, path := range k.IndexFiles() {
			st, err := os.Stat(path)
			must(t, err)
			storetest.WriteAt(t, path, 40, storetest.Body("noise", 0, 0, int(st.Size()-40)))
		}
	},
	"not to be trusted": func(t *testing.T, k *keyed) { // after a power cut: newer than the last flush
		k.Kill()
		k.Checkpoint(layout.Checkpoint{PhysicTime: k.Time, LogicsTime: k.Time})
		path := k.IndexFiles()[1]
		st, err := os.Stat(path)
		must(t, err)
		storetest.WriteAt(t, path, st.Size()/2, make([]byte, st.Size()/2))
	},
}

// Keys with equal hashes, pairs of topic and key with equal joined text, unusual keys: only a record's own topic
// and keys match.
func TestKeySearchOfSimilarKeys(t *testing.T) {
	long.Slow(t)
	storetest.Each(t, states, func(t *testing.T, leave func(*testing.T, *keyed)) {
		k := newKeyed(t, storetest.Options{SegmentSize: 1 << 15, IndexEntries: 60})
		long := strings.Repeat("0123456789", 1024)
		for n := range 12 {
			k.put("orders", "", "Aa", 0, 100)
			k.put("orders", "", "BB", 0, 100)
			k.put("orders", "", "AaBB BBAa", 0, 100) // same hash as the next one
			k.put("orders", "", "AaAa", 0, 100)
			k.put("others", "", "Aa", 0, 100)
			k.put("A", "", "B#C", 0, 100)
			k.put("A#B", "", "C", 0, 100)
			k.put("A", "", "#B#C", 0, 100)
			k.put("Aa", "", "k", 0, 100) // topics with equal hashes
			k.put("BB", "", "k", 0, 100)
			k.put("orders", fmt.Sprintf("id%d", n), "k  k k", 0, 100) // one result, although the key occurs three times
			k.put("orders", "k", "", 0, 10)
			k.put("orders", "", "k", message.SysFlagPrepared, 10)
			k.put("orders", "", "k", message.SysFlagRollback, 10)
			k.put("orders", "", "k", message.SysFlagCommit, 10)
			k.put("orders", "", " ", 0, 10)
			k.put("orders", "", "", 0, 10)
			if n == 5 {
				k.put("orders", "", long, 0, 10)
				k.put("orders", "", long+"x", 0, 10)
			}
		}
		leave(t, k)
		store := storetest.Open(t, k.Dir(), warmlog.Options{})
		for _, topic := range []string{"orders", "others", "A", "A#B", "Aa", "BB", "unknown", "order"} {
			for _, key := range []string{"Aa", "BB", "AaBB", "BBAa", "AaAa", "BBBB", "B#C", "C", "#B#C", "k", "id3", "id99", long, long + "x", long + "y", " ", "k k", "K", "TAGS", "T#k", strings.Repeat("x", 40000)} {
				k.compare(t, store, warmlog.KeyQuery{Topic: topic, Key: key, Max: math.MaxInt32})
				if topic == "orders" && len(key) <= 4 {
					for _, max := range []int{0, 1, 5} {
						k.compare(t, store, warmlog.KeyQuery{Topic: topic, Key: key, Max: max})
					}
				}
			}
		}
		if t.Failed() {
			return
		}
		// Compare with the records themselves.
		got, err := store.FindByKey(context.Background(), warmlog.KeyQuery{Topic: "orders", Key: "Aa", Max: 1000})
		must(t, err)
		for _, off := range got.Offsets {
			v, _, err := store.Record(off, nil)
			must(t, err)
			if string(v.Topic()) != "orders" || string(v.Property("KEYS")) != "Aa" {
				t.Errorf("the record at %d is of %s and has keys %q", off, v.Topic(), v.Property("KEYS"))
			}
		}
	})
}

// A search returns exactly as many results as requested, across index files, and reports whether there are more.
func TestKeySearchLimit(t *testing.T) {
	long.Slow(t)
	storetest.Each(t, states, func(t *testing.T, leave func(*testing.T, *keyed)) {
		k := newKeyed(t, storetest.Options{SegmentSize: 1 << 13, IndexEntries: 20})
		for n := range 90 {
			k.put("orders", "", "k", 0, 100)
			if n%3 == 0 {
				k.put("orders", "", "other other k2", 0, 50)
			}
		}
		leave(t, k)
		store := storetest.Open(t, k.Dir(), warmlog.Options{})
		for max := 1; max <= 92 && !t.Failed(); max++ {
			k.compare(t, store, warmlog.KeyQuery{Topic: "orders", Key: "k", Max: max})
			k.compare(t, store, warmlog.KeyQuery{Topic: "orders", Key: "k2", Max: max / 3})
		}
	})
}

// The maximum can be any number.
func TestKeySearchLargestLimit(t *testing.T) {
	defer func() {
		if p := recover(); p != nil {
			t.Errorf("panic: %v", p)
		}
	}()
	k := newKeyed(t, storetest.Options{IndexEntries: 60})
	for range 100 {
		k.put("orders", "", "k", 0, 10)
	}
	k.Close()
	store := storetest.Open(t, k.Dir(), warmlog.Options{})
	for _, max := range []int{math.MaxInt32, math.MaxInt32 + 1, math.MaxInt - 1, math.MaxInt} {
		k.compare(t, store, warmlog.KeyQuery{Topic: "orders", Key: "k", Max: max})
	}
}

// Invalid queries are refused. Empty time ranges have no results.
func TestKeySearchTimeBounds(t *testing.T) {
	storetest.Each(t, states, func(t *testing.T, leave func(*testing.T, *keyed)) {
		k := newKeyed(t, storetest.Options{SegmentSize: 1 << 13, IndexEntries: 60, Time: 10000})
		for n := range 150 {
			k.Time = 10000 + int64(n/3)*700
			k.put("orders", "", fmt.Sprintf("k%d", n%2), 0, 100)
		}
		leave(t, k)
		store := storetest.Open(t, k.Dir(), warmlog.Options{})
		for _, q := range []warmlog.KeyQuery{{Topic: "orders"}, {Key: "k1"}, {}, {Topic: "orders", Key: "k1", Max: -1}, {Topic: "orders", Key: "k1", Max: math.MinInt}} {
			if got, err := store.FindByKey(context.Background(), q); err == nil {
				t.Errorf("%+v: %v, %v", q, got, err)
			}
		}
		ends := []int64{math.MinInt64, -1, 0, 9999, 10000, 10001, 20500, 20501, 44300, 44301, math.MaxInt64}
		for i, from := range ends {
			for j, to := range ends {
				k.compare(t, store, warmlog.KeyQuery{Topic: "orders", Key: "k1", From: from, To: to, Max: []int{0, 3, 100}[(i+j)%3]})
			}
		}
	})
}

// The clock was set back, stands still, or is random. A search for a time range still finds all messages of that
// time.
func TestKeySearchWithUnorderedClock(t *testing.T) {
	for name, clock := range clocks {
		for _, state := range []string{"sound", "missing", "with a hole", "corrupt"} {
			t.Run(name+" "+state, func(t *testing.T) {
				rng := rand.New(rand.NewPCG(63, 1))
				k := newKeyed(t, storetest.Options{SegmentSize: 1 << 13, IndexEntries: 60})
				last := int64(1700000000000)
				for i := range 200 {
					last = clock(rng, i, last)
					k.Time = last
					k.put("orders", "", fmt.Sprintf("k%d", i%5), 0, 100)
				}
				states[state](t, k)
				store := storetest.Open(t, k.Dir(), warmlog.Options{})
				for range 15 {
					a, b := k.All[rng.IntN(200)].Time, k.All[rng.IntN(200)].Time
					k.compare(t, store, warmlog.KeyQuery{Topic: "orders", Key: "k3", From: a, To: b, Max: 1 + rng.IntN(40)})
				}
			})
		}
	}
}

// 100,000 messages have the same key. A search returns the newest ones in order, and reports whether there are
// more. Its cost is bounded.
func TestKeySearchOfFrequentKey(t *testing.T) {
	long.Slow(t)
	const messages = 100000
	k := newKeyed(t, storetest.Options{SegmentSize: 1 << 22, IndexEntries: 30000})
	for range messages {
		k.put("orders", "", "k", 0, 1)
	}
	k.Close()
	for _, state := range []string{"sound", "missing"} {
		if state == "missing" {
			must(t, os.RemoveAll(k.Paths.Index()))
		}
		store := storetest.Open(t, k.Dir(), warmlog.Options{})
		limits := []int{0, 1, 64, 65, 10000, messages, math.MaxInt32}
		if state == "missing" { // each search reads the log from its end
			limits = []int{0, 65, 10000, math.MaxInt32}
		}
		for _, max := range limits {
			var got *warmlog.KeyResult
			c := storetest.Cost(t, func() {
				var err error
				got, err = store.FindByKey(context.Background(), warmlog.KeyQuery{Topic: "orders", Key: "k", Max: max})
				must(t, err)
			})
			want := max
			if max == 0 {
				want = 64
			}
			want = min(want, messages)
			if want <= 10000 && len(got.Offsets) != want || len(got.Offsets) > want || len(got.Offsets) < min(want, 60000) {
				t.Errorf("%s index, max %d: %d messages", state, max, len(got.Offsets))
			}
			if got.More != (len(got.Offsets) < messages) {
				t.Errorf("%s index, max %d: %d of %d messages, more %v", state, max, len(got.Offsets), messages, got.More)
			}
			for i, off := range got.Offsets {
				if want := k.All[messages-len(got.Offsets)+i].Offset; off != want {
					t.Errorf("%s index, max %d: message %d of %d is at %d, want %d: not the newest in order", state, max, i, len(got.Offsets), off, want)
					break
				}
			}
			// A large result needs one read per message.
			if few := max <= 65; few && state == "sound" && c.Calls > 400 {
				t.Errorf("%s index, max %d: %d reads", state, max, c.Calls)
			}
			if few := max <= 65; few && state == "missing" && c.Bytes > 3<<22 {
				t.Errorf("%s index, max %d: %d bytes", state, max, c.Bytes)
			}
		}
	}
}

// A search for a short time range reads a small part of the log, with and without an index.
func TestKeySearchOfShortTimeReadsLittle(t *testing.T) {
	k := newKeyed(t, storetest.Options{SegmentSize: 1 << 16, IndexEntries: 500})
	for k.Pos() < 50<<16 {
		k.Time += 100
		k.put("orders", "", fmt.Sprintf("k%d", len(k.All)%100), 0, 500)
	}
	k.Close()
	for _, state := range []string{"sound", "missing"} {
		if state == "missing" {
			must(t, os.RemoveAll(k.Paths.Index()))
		}
		store := storetest.Open(t, k.Dir(), warmlog.Options{})
		from := k.All[len(k.All)/2].Time
		q := warmlog.KeyQuery{Topic: "orders", Key: k.keys[len(k.All)/2][0], From: from, To: from + 1000}
		c := storetest.Cost(t, func() { k.compare(t, store, q) })
		if c.Bytes > k.Pos()/4 {
			t.Errorf("%s index: %d bytes read for one second, the log has %d", state, c.Bytes, k.Pos())
		}
	}
}
