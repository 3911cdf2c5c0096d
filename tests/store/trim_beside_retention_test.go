package store_test

import (
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// The group reads nothing, but each message is trimmed before its segment goes.
func TestMessagesThatAreTrimmedDuringACheckAreNotReported(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	o := retainingEvery(time.Microsecond)
	o.Retention.Readers = storetest.StuckAt("orders", 0, map[string]int64{"billing": 0})
	o.Events.Expired = func(e warmlog.Expired) {
		if len(e.Unread) > 0 {
			t.Errorf("trimmed messages are reported: %+v", e)
		}
	}
	s := storetest.Create(t, t.TempDir(), o)
	const messages = 2000
	addKeyed(t, s, "orders", 0, messages)
	for below := range int64(messages) {
		must(t, s.Trim(t.Context(), "orders", 0, below))
	}
}
