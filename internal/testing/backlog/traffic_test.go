package backlog

import (
	"slices"
	"testing"
	"time"
)

func TestLatencyCountsFromWhenASendWasDue(t *testing.T) {
	const ms = time.Millisecond
	l := Load{Rate: 100} // due at 0, 10, 20, ...
	events := make(timeline, 6)
	for i, at := range []time.Duration{12 * ms, 13 * ms, 0, 45 * ms, 90 * ms, 91 * ms} {
		events[i].Store(int64(at))
	}
	p := phase{from: 5 * ms, to: 45 * ms}
	// Message 2 has failed and message 4 is late, so both count until the end of the phase.
	want := []time.Duration{3 * ms, 5 * ms, 15 * ms, 25 * ms}
	if got := l.latencies(events, p); !slices.Equal(got, want) {
		t.Errorf("latencies %v, want %v", got, want)
	}
	if got := l.achieved(events, p); got != 0.75 {
		t.Errorf("three answers for four sends are %v of the rate", got)
	}
}
