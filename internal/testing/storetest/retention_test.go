package storetest_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

func TestManualRetentionLeavesAllSegmentsToRetain(t *testing.T) {
	storetest.Each(t, map[string]bool{"manual": true, "background": false}, func(t *testing.T, isManual bool) {
		synctest.Test(t, func(t *testing.T) {
			s := storetest.Create(t, t.TempDir(), warmlog.Options{})
			storetest.Append(t, s, "orders", 0, 0, 1000)
			storetest.Must(t, s.Close())
			o := warmlog.Options{Retention: warmlog.Retention{MaxBytes: 1}}
			if isManual {
				o = storetest.ManualRetention(o)
			}
			// Open, new limits and the interval each ask for a run, and Close must not make up for it.
			s = storetest.Create(t, s.Dir(), o)
			storetest.Must(t, s.SetRetention(o.Retention))
			time.Sleep(time.Minute)
			storetest.Must(t, s.Close())

			deleted, err := storetest.Create(t, s.Dir(), storetest.ManualRetention(o)).Retain(t.Context())
			if err != nil || (len(deleted) > 0) != isManual {
				t.Errorf("Retain deletes %v: %v", deleted, err)
			}
		})
	})
}
