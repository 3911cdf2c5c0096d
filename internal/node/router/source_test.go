package router

import (
	"slices"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/files/remote"
)

func TestSlaveRestsLongerWhileItStaysLate(t *testing.T) {
	var s supplyState
	var rests []time.Duration
	now := time.Unix(1e9, 0)
	for _, worksFor := range []time.Duration{0, 0, 0, 0, 0, 0, time.Minute} {
		now = now.Add(worksFor)
		late := s.lateness(now)
		if late.Err() != nil {
			t.Fatal("a request after the rest fails at once")
		}
		now = now.Add(remote.Patience)
		s.beginRest(now)
		s.beginRest(now) // for another reader
		if late.Err() == nil {
			t.Fatal("the other requests go on")
		}
		rests, now = append(rests, s.restsUntil.Sub(now)/time.Second), s.restsUntil
	}
	if want := []time.Duration{1, 2, 4, 8, 16, 16, 1}; !slices.Equal(rests, want) {
		t.Errorf("it rests for %d seconds, want %d", rests, want)
	}
}
