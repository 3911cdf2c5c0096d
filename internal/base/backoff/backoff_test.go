package backoff

import (
	"slices"
	"testing"
	"time"
)

func TestPausesDoubleUpToTheLimitUntilReset(t *testing.T) {
	var b Backoff
	var got []time.Duration
	for _, limit := range []time.Duration{50, 50, 50, 50, 50, 15, 50} {
		got = append(got, b.Next(10, limit))
	}
	b.Reset()
	got = append(got, b.Next(10, 50))
	if want := []time.Duration{10, 20, 40, 50, 50, 15, 30, 10}; !slices.Equal(got, want) {
		t.Errorf("the pauses are %d, want %d", got, want)
	}
}
