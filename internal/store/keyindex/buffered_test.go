package keyindex_test

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/warmlog/warmlog/internal/store/keyindex"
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
