package journal

import (
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// Only the system's clock has the monotonic time that shows a step forward, so the test passes its size.
func TestStepForwardReducesAStepBack(t *testing.T) {
	const hour = int64(time.Hour / time.Millisecond)
	j, ctx := open(t), t.Context()
	storetest.Must(t, j.Do(ctx, work.Class{}, func(s *State) error {
		timer := Row{ID: s.Token(), Due: s.clock.written + 100*hour, Token: 1<<tokenBits - 1}
		storetest.Must(t, s.Write(ctx, work.Class{}, nil, Change{Key: timers, Row: timer}))
		now := s.clock.written - 3*hour
		storetest.Must(t, s.followClock(ctx, time.UnixMilli(now)))
		for _, want := range []int64{2 * hour, hour, 0} {
			now += hour
			storetest.Must(t, s.Write(ctx, work.Class{}, nil, s.planSteps(now, hour)...))
			storetest.Must(t, s.correctTimers(ctx, work.Class{}, now))
			if got, _ := s.Table(timers).First(); timer.Due-got.Due != want || got.Token != timer.Token {
				t.Errorf("the timer is %+v, want it %d ms before %+v", got, want, timer)
			}
		}
		if s.Table(steps).Len() > 0 {
			t.Error("the step is left")
		}
		return nil
	}))
}
