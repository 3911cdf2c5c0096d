package commitlog_test

import (
	"testing"

	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// A follower acknowledges the ends that it was sent. The high watermark follows without a search for them.
func TestAcknowledgedLimitReadsNoRecords(t *testing.T) {
	modes(t, func(t *testing.T, flushed bool) {
		l := newLog(t, flushed)
		l.a.SetLimit(0)
		previous := l.send(10)
		for range 80 {
			next := l.send(10)
			// A scan reads 4 KiB. The runtime reads a few bytes when it wakes a thread.
			if cost := storetest.Cost(t, func() { l.a.SetLimit(previous) }); cost.Bytes > 1000 || l.Max() != previous {
				t.Fatalf("limit %d: visible up to %d, after %d bytes were read", previous, l.Max(), cost.Bytes)
			}
			previous = next
		}
	})
}

// After a truncation, other records can lie across the ends that followers were sent.
func TestLimitIgnoresTruncatedEnds(t *testing.T) {
	modes(t, func(t *testing.T, flushed bool) {
		l := newLog(t, flushed)
		l.append(100)
		visible := l.Max()
		l.a.SetLimit(visible)
		sent := l.send(100)
		l.truncate(visible)
		l.send(300)
		if l.a.SetLimit(sent); l.Max() != visible {
			t.Errorf("visible up to %d, within the record at %d", l.Max(), visible)
		}
	})
}

// send appends a record, and reads it as for a follower. It returns its end.
func (l *testLog) send(body int) int64 {
	l.t.Helper()
	from := l.a.End()
	l.append(body)
	_, err := l.a.ReadRaw(from, make([]byte, segmentSize))
	must(l.t, err)
	return l.a.End()
}
