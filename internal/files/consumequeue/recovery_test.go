package consumequeue

import "testing"

// A single corrupt queue offset does not change the bounds of a queue that is built from the log, and no offset is
// assigned twice.
func TestBoundsIgnoreACorruptQueueOffset(t *testing.T) {
	for name, row := range map[string]struct {
		offsets  []int64
		min, end int64
	}{
		"none":              {nil, 0, 0},
		"one":               {[]int64{7}, 7, 8},
		"all good":          {[]int64{7, 8, 9}, 7, 10},
		"the first, high":   {[]int64{7 + 1<<40, 8, 9}, 8, 10},
		"the first, low":    {[]int64{3, 8, 9}, 3, 10},
		"in the middle":     {[]int64{7, 8 + 1<<40, 9, 10}, 7, 11},
		"negative":          {[]int64{7, -1 << 63, 9, 10}, 7, 11},
		"above all files":   {[]int64{7, 8 + 1<<62, 9, 10}, 7, 11},
		"the last but one":  {[]int64{7, 8 + 1<<40, 9}, 7, 10},
		"the last":          {[]int64{7, 8, 9 + 1<<40}, 7, 10},
		"some records lost": {[]int64{7, 8, 20, 21}, 7, 22},
	} {
		var n numbering
		for _, off := range row.offsets {
			if err := n.add(off, Entry{}); err != nil {
				t.Fatal(err)
			}
		}
		if n.min != row.min || n.end() != row.end {
			t.Errorf("%s: %d to %d, want %d to %d", name, n.min, n.end(), row.min, row.end)
		}
	}
}
