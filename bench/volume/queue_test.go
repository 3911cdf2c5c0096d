//go:build linux

package main

import (
	"testing"
	"time"
)

func TestRequestsShareBothLimits(t *testing.T) {
	q := queue{limits: limits{requests: 1000, bytes: 1e6}}
	began := time.Now()
	const ms = time.Millisecond
	for i, r := range []struct {
		arrival    time.Duration
		bytes      int
		completion time.Duration
	}{
		{0, 10_000, 0},               // within the burst
		{0, 20_000, 20 * ms},         // limited by bytes
		{ms, 1, 21 * ms},             // limited by requests, behind the large one
		{900 * ms, 15_000, 905 * ms}, // a long pause earns only one burst
	} {
		if got := q.add(began.Add(r.arrival), r.bytes).Sub(began); got != r.completion {
			t.Errorf("request %d is complete at %v, want %v", i, got, r.completion)
		}
	}
}

func TestStallDelaysLaterRequests(t *testing.T) {
	var q queue
	began := time.Now()
	for _, line := range []string{"1000 0", "stall 1s"} {
		if err := apply(&q, line, began); err != nil {
			t.Fatal(err)
		}
	}
	if got, want := q.add(began.Add(time.Second/2), 1).Sub(began), time.Second+time.Millisecond; got != want {
		t.Errorf("the request is complete at %v, want %v", got, want)
	}
	if apply(&q, "stall long", began) == nil {
		t.Error("a stall without a duration is accepted")
	}
}
