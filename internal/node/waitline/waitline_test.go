package waitline

import (
	"testing"
	"testing/synctest"
	"time"
)

// expectFirst compares which of the places have become the first, as a string of 0 and 1.
func expectFirst(t *testing.T, want string, places ...*Place) {
	t.Helper()
	synctest.Wait()
	got := ""
	for _, p := range places {
		select {
		case <-p.First():
			got += "1"
		default:
			got += "0"
		}
	}
	if got != want {
		t.Fatalf("the first places are %s, want %s", got, want)
	}
}

func TestPlacesBecomeFirstInTheOrderOfArrival(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lines Lines[string]
		a, b, c, d, other := lines.Join("x"), lines.Join("x"), lines.Join("x"), lines.Join("x"), lines.Join("y")
		expectFirst(t, "10001", a, b, c, d, other)
		b.Leave()
		expectFirst(t, "00", c, d)
		a.Leave()
		expectFirst(t, "10", c, d)
		c.Leave()
		expectFirst(t, "1", d)
		d.Leave()
		other.Leave()
		if len(lines.lines) != 0 {
			t.Error("empty lines stay:", lines.lines)
		}
	})
}

func TestOfferDelaysTheLineUntilItIsTakenOrExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lines Lines[int]
		offerAndLeave := func(p *Place) (taken func()) {
			_, taken = p.Offer()
			p.Leave()
			return taken
		}
		a, b, c, d, e := lines.Join(0), lines.Join(0), lines.Join(0), lines.Join(0), lines.Join(0)
		taken := offerAndLeave(a)
		expectFirst(t, "0", b)
		taken()
		expectFirst(t, "10", b, c)

		offerAndLeave(b)
		time.Sleep(OfferTime - time.Millisecond)
		expectFirst(t, "0", c)
		time.Sleep(time.Millisecond)
		expectFirst(t, "10", c, d)
		offerAndLeave(c) // the line is ignored
		expectFirst(t, "10", d, e)

		last := lines.Join(0)
		taken = offerAndLeave(d)
		expectFirst(t, "0", e)
		taken()
		expectFirst(t, "1", e)
		e.Leave()
		offerAndLeave(last)
		if len(lines.lines) != 0 {
			t.Error("an offer keeps a line without callers")
		}
	})
}
