package store_test

import (
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// interruptingFilter accepts all messages. It calls a function when a pull has read its queue, but not yet the log.
type interruptingFilter func()

func (f interruptingFilter) MatchEntry(int64) bool                 { f(); return true }
func (f interruptingFilter) MatchRecord(int64, *message.View) bool { return true }

func TestPullReportsMessagesThatExpireDuringIt(t *testing.T) {
	const segment = 8 << 10
	s := storetest.Create(t, t.TempDir(), warmlog.Options{SegmentSize: segment, QueueFileSize: 20_000})
	for offset := range int64(30) {
		_, err := s.Append(t.Context(), storetest.Message("orders", 0, offset, 1000))
		storetest.Must(t, err)
	}
	storetest.Must(t, s.Dispatch(t.Context())) // retention keeps segments that are not dispatched
	retain := sync.OnceFunc(func() {
		storetest.Must(t, s.SetRetention(warmlog.Retention{MaxBytes: segment, Interval: time.Hour}))
		_, err := s.Retain(t.Context())
		storetest.Must(t, err)
	})
	var b getmessage.Batch
	defer b.Release()
	storetest.Must(t, s.Pull(t.Context(), &getmessage.Request{Topic: "orders", Filter: interruptingFilter(retain)}, &b))
	low, _, err := s.QueueBounds(t.Context(), "orders", 0)
	storetest.Must(t, err)
	if low == 0 || b.Lost != low || b.NextOffset != low {
		t.Errorf("%v with Lost %d and NextOffset %d; the queue begins at %d", b.Status, b.Lost, b.NextOffset, low)
	}
}
