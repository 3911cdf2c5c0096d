package residency

import "testing"

// If residency is unknown, the decision about the slave depends on the distance.
func TestPullsOfUnknownResidency(t *testing.T) {
	for _, known := range []bool{false, true} {
		r := Report{Threshold: 1 << 20}
		for from := int64(4 << 20); from < 8<<20; from += 1 << 20 {
			r.Segments = append(r.Segments,
				File{From: from, To: from + 1<<20, Bytes: 1 << 20, Written: 1 << 20, Known: known})
		}
		r.summarize()
		if len(r.Pulls) != 3 || r.Begin != 4<<20 || r.End != 8<<20 || r.Tail.Known != known || r.Tail.All() {
			t.Fatalf("%+v", r)
		}
		for i, byDistance := range []bool{true, true, false} {
			if p := r.Pulls[i]; p.Batch.Known != known || p.ByDistance != byDistance || p.ByResidency != (known || byDistance) {
				t.Errorf("known %v: %+v", known, p)
			}
		}
	}
}
