package store_test

import (
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

func TestPausedRetentionDeletesNothingUntilItIsResumed(t *testing.T) {
	t.Parallel()
	const segment = 1 << 16
	o := warmlog.Options{SegmentSize: segment, PauseRetention: true}
	o.Retention = warmlog.Retention{MaxBytes: segment, Interval: time.Hour}
	s := storetest.Create(t, t.TempDir(), o)
	storetest.Append(t, s, "orders", 0, 0, 1000)
	must(t, s.SetRetention(o.Retention))
	deleted, err := s.Retain(t.Context())
	if first, _ := s.Bounds(); err != nil || len(deleted) > 0 || first != 0 {
		t.Fatalf("the log begins at %d after the deletion of %v; error: %v", first, deleted, err)
	}

	s.ResumeRetention()
	waitfor.Equal(t, "the number of segments", 2, func() int { return len(s.Segments()) })
	s.ResumeRetention()
	must(t, s.Close())
	s.ResumeRetention()
	storetest.Open(t, s.Dir(), warmlog.Options{ReadOnly: true, PauseRetention: true}).ResumeRetention()
}
