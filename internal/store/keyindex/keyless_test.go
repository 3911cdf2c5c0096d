package keyindex_test

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/warmlog/warmlog/internal/store/keyindex"
)

// The ranges equal those of a slow implementation, which has a flag for each offset.
func TestKeylessEqualsOffsets(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const end = 40
		offset := rapid.Int64Range(0, end)
		var got, want keyindex.Keyless
		var isKeyless [end]bool
		for range rapid.IntRange(0, 8).Draw(t, "ranges") {
			r := keyindex.Range{From: offset.Draw(t, "from"), To: offset.Draw(t, "to")}
			got = got.With(r)
			for at := r.From; at < r.To; at++ {
				isKeyless[at] = true
			}
		}
		from, to := offset.Draw(t, "lower limit"), offset.Draw(t, "upper limit")
		for at := from; at < to; at++ {
			switch n := len(want); {
			case !isKeyless[at]:
			case n > 0 && want[n-1].To == at:
				want[n-1].To++
			default:
				want = append(want, keyindex.Range{From: at, To: at + 1})
			}
		}
		if got = got.Within(from, to); !slices.Equal(got, want) {
			t.Fatalf("got %v, want %v", got, want)
		}
	})
}

func TestLargestKeylessRangesStayInOrder(t *testing.T) {
	all := keyindex.Keyless{{From: 0, To: 5}, {From: 10, To: 11}, {From: 20, To: 40}}
	before := slices.Clone(all)
	if got := all.Largest(2); !slices.Equal(got, keyindex.Keyless{before[0], before[2]}) || !slices.Equal(all, before) {
		t.Errorf("got %v of %v", got, all)
	}
}

// The keys of the first and the last record of a file may continue in another one. A search for any other key does not
// leave these records to a scan.
func TestSearchCoversEdgesWithoutItsKey(t *testing.T) {
	dir, l := t.TempDir(), newLog()
	w, err := keyindex.OpenWriter(dir, 0, keyindex.WriterOptions{Layout: keyindex.LayoutOf(40)})
	if err != nil {
		t.Fatal(err)
	}
	l.put(t, now, "T", "", "", "")
	for _, key := range []string{"first", "inner", "last"} {
		v := l.views[l.put(t, now, "T", "", key, "")]
		if err := w.Add(&v); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	index, first, last := keyindex.New(dir, nil), l.offsets[1], l.offsets[3]
	for key, want := range map[string][]keyindex.Range{
		"first": {{From: 0, To: first + 1}, {From: last + 1, To: l.end}},
		"inner": {{From: 0, To: first}, {From: last + 1, To: l.end}},
		"last":  {{From: 0, To: first}, {From: last, To: l.end}},
	} {
		if _, got := whole(t, index, l, keyindex.Query{Topic: "T", Key: key}); !slices.Equal(got.Uncovered, want) {
			t.Errorf("%s: uncovered %v, want %v", key, got.Uncovered, want)
		}
	}
}
