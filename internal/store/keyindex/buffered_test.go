package keyindex_test

import (
	"fmt"
	"math"
	"slices"
	"sync"
	"testing"

	"pgregory.net/rapid"

	"github.com/warmlog/warmlog/internal/store/keyindex"
	"github.com/warmlog/warmlog/message"
)

// A search with the buffered keys finds what a scan finds, whatever the writer does after it has lent them. It leaves
// no buffered record to the caller's scan but the first.
func TestSearchIncludesBufferedKeys(t *testing.T) {
	keys := []string{"Aa", "BB", "Aa Aa", "other", "Aa BB"} // Aa and BB have the same hash
	parent := t.TempDir()
	runs := 0
	rapid.Check(t, func(t *rapid.T) {
		runs++
		dir, l := fmt.Sprint(parent, "/", runs), newLog()
		w, err := keyindex.OpenWriter(dir, math.MaxInt64, keyindex.WriterOptions{Layout: keyindex.LayoutOf(40)})
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		add := func(label string) (offsets []int64) {
			for i, key := range rapid.SliceOfN(rapid.SampledFrom(keys), 0, 30).Draw(t, label) {
				v := l.views[l.put(t, now+int64(len(l.offsets))*1000, "T", fmt.Sprint(label, i), key, "")]
				if err := w.Add(&v); err != nil {
					t.Fatal(err)
				}
				offsets = append(offsets, v.PhysicalOffset())
			}
			return offsets
		}
		flush := func() {
			if err := w.Flush(); err != nil {
				t.Fatal(err)
			}
		}
		add("written")
		flush()
		buffered := add("buffered")
		q := keyindex.Query{
			Topic: "T", Key: "Aa", Buffered: w.Buffered(), Max: rapid.IntRange(1, 40).Draw(t, "max"),
			From: now + 1000*rapid.Int64Range(0, 40).Draw(t, "from"),
			To:   now + 1000*rapid.Int64Range(20, 90).Draw(t, "to"),
		}
		if rapid.Bool().Draw(t, "continues") {
			flush()
			add("later")
		}
		got, result := whole(t, keyindex.New(dir, nil), l, q)
		if want, _ := newest(l.scan(q), q.Max); !slices.Equal(got, want) {
			t.Fatalf("found %v, want %v", got, want)
		}
		for _, at := range buffered[min(1, len(buffered)):] {
			if slices.ContainsFunc(result.Uncovered, func(r keyindex.Range) bool { return r.From <= at && at < r.To }) {
				t.Fatalf("the buffered record at %d is left to a scan: %v", at, result.Uncovered)
			}
		}
	})
}

func TestSyncCostGrowsUpToTheSlotTable(t *testing.T) {
	const page, slots = 4096, 4096
	options := keyindex.WriterOptions{Layout: keyindex.LayoutOf(4 * slots)}
	w, err := keyindex.OpenWriter(t.TempDir(), math.MaxInt64, options)
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	l := newLog()
	for i, want := range []int64{page, 2 * page, 3 * page, 4 * page, keyindex.HeaderSize + 4*slots} {
		v := l.views[l.put(t, now, "T", fmt.Sprint(i), "", "")]
		if err := w.Add(&v); err != nil {
			t.Fatal(err)
		}
		if err := w.Flush(); err != nil || w.SyncCost(0) != want {
			t.Errorf("%d keys cost %d bytes, want %d: %v", i+1, w.SyncCost(0), want, err)
		}
	}
	if err := w.Sync(); err != nil || w.SyncCost(0) != 0 {
		t.Errorf("after a sync the cost is %d: %v", w.SyncCost(0), err)
	}
}

// Searches share one hash table, which they extend. Each gets the results among the keys that were lent to it, in any
// order of the searches, and after the buffer has lost keys by a write or a truncation.
func TestSearchesShareTheLookupOfBufferedKeys(t *testing.T) {
	dir, l := t.TempDir(), newLog()
	w, err := keyindex.OpenWriter(dir, math.MaxInt64, keyindex.WriterOptions{Layout: keyindex.LayoutOf(4000)})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	type loan struct {
		keys keyindex.Buffered
		want []int64
	}
	var loans []loan
	var buffered []int64 // the records with the key
	for i := range 300 {
		v := l.views[l.put(t, now, "T", fmt.Sprint(i), fmt.Sprint("k", i%3), "")]
		if err := w.Add(&v); err != nil {
			t.Fatal(err)
		}
		if i%3 == 0 {
			buffered = append(buffered, v.PhysicalOffset())
		}
		switch i {
		case 100:
			err, buffered = w.Flush(), nil
		case 200:
			err, buffered = w.Truncate(buffered[10]), buffered[:10]
		}
		if err != nil {
			t.Fatal(err)
		}
		loans = append(loans, loan{w.Buffered(), slices.Clone(buffered)})
	}
	noFiles := keyindex.New(t.TempDir(), nil)
	var searches sync.WaitGroup
	for _, step := range []int{1, 7, len(loans) - 1} {
		searches.Go(func() {
			for i := range loans {
				loan := loans[i*step%len(loans)]
				q := keyindex.Query{Topic: "T", Key: "k0", Max: 1000, LogEnd: l.end, Buffered: loan.keys}
				got, err := noFiles.Find(t.Context(), q, recordsOf(l.views))
				if err != nil || !slices.Equal(got.Offsets, loan.want) {
					t.Errorf("found %v, want %v: %v", got.Offsets, loan.want, err)
					return
				}
			}
		})
	}
	searches.Wait()
}

// recordsOf are the records of a log for concurrent searches.
type recordsOf map[int64]message.View

func (r recordsOf) Record(off int64) (message.View, error) { return r[off], nil }
