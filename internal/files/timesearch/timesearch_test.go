package timesearch_test

import (
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/warmlog/warmlog/internal/files/timesearch"
)

const (
	first   = 7  // the offset of the first message
	ignored = -1 // the time of a message that a search ignores
)

func searchOf(times []int64) timesearch.Search {
	return timesearch.Search{Min: first, Max: first + int64(len(times)), TimeAt: func(off int64) (int64, bool, error) {
		return times[off-first], times[off-first] != ignored, nil
	}}
}

// linear returns the results of Lower and Upper.
func linear(times []int64, t int64) (lower, upper int64) {
	lower, upper = first+int64(len(times)), first
	for i, time := range times {
		if time != ignored && time >= t {
			lower = min(lower, first+int64(i))
		}
		if time != ignored && time <= t {
			upper = first + int64(i)
		}
	}
	return lower, upper
}

// randomTimes returns times of which none lies more than disorder below an earlier one, and a bound of them.
func randomTimes(chance *rand.Rand, disorder int64) (times []int64, highest int64) {
	share := chance.IntN(5) // of four messages are ignored
	for highest = disorder; chance.IntN(20) > 0; highest += chance.Int64N(3) {
		time := highest - chance.Int64N(disorder+1)
		if chance.IntN(4) < share {
			time = ignored
		}
		times = append(times, time)
	}
	return times, highest
}

func TestResultIsThatOfALinearSearch(t *testing.T) {
	chance := rand.New(rand.NewPCG(1, 2))
	for round := range int64(2000) {
		disorder := round % 3 * 4
		times, highest := randomTimes(chance, disorder)
		for at := int64(-1); at <= highest+1; at++ {
			lower, lowerErr := searchOf(times).Lower(at, at-disorder)
			upper, upperErr := searchOf(times).Upper(at, at+disorder)
			wantLower, wantUpper := linear(times, at)
			if err := errors.Join(lowerErr, upperErr); err != nil || lower != wantLower || upper != wantUpper {
				t.Fatalf("%d in %v: %d and %d, want %d and %d; error: %v",
					at, times, lower, upper, wantLower, wantUpper, err)
			}
		}
	}
}

var directions = map[string]func(timesearch.Search, int64, int64) (int64, error){
	"Lower": timesearch.Search.Lower, "Upper": timesearch.Search.Upper,
}

// Each read of a search fails in turn, until the search needs no more.
func TestSearchReadsLittleAndEndsAtAnError(t *testing.T) {
	const bits, wanted = 30, 123_456
	errRead := errors.New("the read has failed")
	for name, find := range directions {
		for failing := 1; ; failing++ {
			reads := 0
			s := timesearch.Search{Max: 1 << bits, TimeAt: func(off int64) (int64, bool, error) {
				if reads++; reads == failing {
					return 0, false, errRead
				}
				return off, true, nil
			}}
			off, err := find(s, wanted, wanted)
			if reads < failing {
				if err != nil || off != wanted || reads > bits+2 {
					t.Errorf("%s: %d after %d reads; error: %v", name, off, reads, err)
				}
				break
			}
			if !errors.Is(err, errRead) || reads > failing {
				t.Fatalf("%s: read %d of %d has failed, and the error is %v", name, failing, reads, err)
			}
		}
	}
}
