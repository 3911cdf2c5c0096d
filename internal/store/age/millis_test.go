package age_test

import (
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/store/age"
	"github.com/warmlog/warmlog/internal/testing/bubble"
)

func TestMillisChangeWithTheMillisecond(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		time.Sleep(300 * time.Microsecond)
		m := age.NewMillis()
		for _, pause := range []time.Duration{0, 699_999, 1, 999_999, 1, 1, time.Hour, 999_998, 1} {
			time.Sleep(pause)
			if got, want := m.Now(), time.Now().UnixMilli(); got != want {
				t.Fatalf("after a pause of %v: %d, want %d", pause, got, want)
			}
		}
	})
}

func TestMillisLieBetweenTwoReadingsOfTheClock(t *testing.T) {
	m := age.NewMillis()
	var readers sync.WaitGroup
	for range 8 {
		readers.Go(func() {
			for range 100_000 {
				before, got, after := time.Now().UnixMilli(), m.Now(), time.Now().UnixMilli()
				if got < before || got > after {
					t.Errorf("%d is not within %d and %d", got, before, after)
					return
				}
			}
		})
	}
	readers.Wait()
}
