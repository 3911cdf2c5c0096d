package commitlog

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// The last round has woken four producers. The leader waits while they return one by one, but not for one that stays
// away, and not for longer than a sync.
func TestLeaderWaitsWhileProducersReturn(t *testing.T) {
	const woken, gap = 4, maxGather * 9 / 10
	for name, row := range map[string]struct {
		returning int
		syncTime  time.Duration
		want      time.Duration
	}{
		"all return":   {returning: woken, syncTime: time.Second, want: woken * maxGather},
		"none returns": {returning: 0, syncTime: time.Second, want: maxGather},
		"one returns":  {returning: 1, syncTime: time.Second, want: 2 * maxGather},
		"fast syncs":   {returning: woken, syncTime: 2 * maxGather, want: 2 * maxGather},
	} {
		synctest.Test(t, func(t *testing.T) {
			a := openFlushed(t)
			a.group.last, a.group.syncTime = newRound(), row.syncTime
			a.group.last.followers = woken
			appendBody(t, a, 1)
			var producers sync.WaitGroup
			defer producers.Wait()
			for i := range row.returning {
				producers.Go(func() {
					time.Sleep(time.Duration(i+1) * gap)
					if err := a.Commit(t.Context(), a.End()); err != nil {
						t.Error(err)
					}
				})
			}
			began := time.Now()
			if err := a.Commit(t.Context(), a.End()); err != nil || time.Since(began) != row.want {
				t.Errorf("%s: the sync began after %v, want %v; error: %v", name, time.Since(began), row.want, err)
			}
		})
	}
}
