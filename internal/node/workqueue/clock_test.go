package workqueue_test

import (
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/node/workqueue"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

func TestLeasesLastTheirDurationAfterTheClockIsSetBack(t *testing.T) {
	storetest.Each(t, map[string]bool{"running": false, "restarts": true}, func(t *testing.T, restarts bool) {
		n := start(t, warmlog.Options{}, workqueue.Options{Backoff: []time.Duration{5 * time.Second}})
		expectAt := func(second int64, want string) {
			t.Helper()
			n.seconds.Store(second)
			if restarts {
				n.replay()
			}
			must(t, n.Ack(ctx, n.expect(one, want)...))
		}
		n.send(0, "a", "b", "c")
		n.seconds.Store(86_400)
		n.expect(one, "a1")
		n.expect(workqueue.Request{Max: 1, AckWait: 20 * time.Second}, "b1")
		_, err := n.Extend(ctx, n.expect(one, "c1")[0], 30*time.Second)
		must(t, err)
		expectAt(0, "")
		for i, body := range []string{"a", "b", "c"} {
			due := 15 + 10*int64(i)
			expectAt(due-1, "")
			expectAt(due, body+"2")
		}
	})
}
