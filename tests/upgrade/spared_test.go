package upgrade_test

import (
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// Release 0.6 does not let records of progress push out a topic without groups while producers are idle. In the store
// of 0.7, only the member Inherited of the state still shows which segments are from 0.6.
func TestUpgradeKeepsTheSegmentsThatRelease06Spares(t *testing.T) {
	t.Parallel()
	eachStore(t, "*-spared", keepSparedSegments)
}

func keepSparedSegments(t *testing.T, f fixture) {
	const jobs, limit = 1000, 192 << 10
	dir, ctx := f.dir(), t.Context()
	o := storetest.ManualRetention(warmlog.Options{LockWait: time.Minute})
	o.Retention.MaxBytes = limit
	s := open(t, dir, o)
	appendTo := func(topic string) {
		_, err := s.Append(ctx, storetest.Message(topic, 0, 0, 1))
		storetest.Must(t, err)
	}
	// workOff consumes jobs, restarts the store, and reports whether retention leaves a message of the topic "audit".
	workOff := func() bool {
		first, end, err := s.QueueBounds(ctx, "jobs", 0)
		storetest.Must(t, err)
		for off := first; off < end; off++ {
			storetest.Must(t, s.Trim(ctx, "jobs", 0, off+1))
		}
		storetest.Must(t, s.Close())
		s = open(t, dir, o)
		_, err = s.Retain(ctx)
		storetest.Must(t, err)
		first, end, err = s.QueueBounds(ctx, "audit", 0)
		storetest.Must(t, err)
		return first < end
	}
	if !workOff() {
		t.Error("the upgrade has deleted a message")
	}

	appendTo("audit")
	_, err := s.Retain(ctx) // as in 0.6, a new message ends the exception
	storetest.Must(t, err)
	for range jobs {
		appendTo("jobs")
	}
	if workOff() {
		t.Error("a message from after the upgrade keeps the log above its limit")
	}
}
