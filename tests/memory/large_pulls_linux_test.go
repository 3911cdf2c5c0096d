package memory_test

import (
	"runtime"
	"testing"
	"time"
	"weak"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/backlog"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// openBacklog opens an evicted store whose queues alternate, and returns a reader of 500 messages for each of them.
func openBacklog(t *testing.T, queues int32, count int64, o warmlog.Options) (*warmlog.Store, []backlog.Reader) {
	built := storetest.New(t, t.TempDir(), storetest.Options{SegmentSize: 4 << 20})
	var readers []backlog.Reader
	for id := range queues {
		request := getmessage.Request{Group: "g", Topic: "t", QueueID: id, MaxMessages: 500, MaxBytes: 8 << 20}
		readers = append(readers, backlog.Reader{Request: request, End: count})
	}
	for i := range int32(count) * queues {
		built.Add("t", i%queues, 1024)
	}
	built.Flush()
	evict(t, built.Dir())
	o.ReadOnly = true
	s := open(t, built.Dir(), o)
	evict(t, built.Dir())
	return s, readers
}

func TestLargePullsFromDiskAreFull(t *testing.T) {
	for want, limits := range map[int]getmessage.Limits{500: {}, 100: {MemoryMessages: 100}, 20: {DiskMessages: 20}} {
		s, readers := openBacklog(t, 4, 1100, warmlog.Options{Limits: limits, ReadAheadBytes: 64 << 20})
		var b getmessage.Batch
		for pull := range 2 * len(readers) {
			must(t, readers[pull%len(readers)].Next(s, &b))
			if got := len(b.Records()); got != want || !b.Decision.Cold {
				t.Errorf("%+v: pull %d has %d messages, cold: %t", limits, pull, got, b.Decision.Cold)
			}
		}
		b.Release()
	}
}

func TestLargePullsOfManyQueuesShareTheirReads(t *testing.T) {
	s, readers := openBacklog(t, 100, 200, warmlog.Options{ReadAheadBytes: 4 << 20})
	r := backlog.Replay(t, s, readers, len(readers), time.Minute)
	if cold := s.Stats().Cold; cold.Reads > readers[0].End*int64(len(readers))/4 || cold.ReadBytes > 3*r.Delivered {
		t.Errorf("%d bytes of records take %d reads of %d bytes", r.Delivered, cold.Reads, cold.ReadBytes)
	}
}

// watchingFilter accepts the messages below a queue offset, and notes the memory of all that it sees.
type watchingFilter struct {
	below int64
	seen  []weak.Pointer[byte]
}

func (*watchingFilter) MatchEntry(int64) bool { return true }

func (f *watchingFilter) MatchRecord(_ int64, v *message.View) bool {
	f.seen = append(f.seen, weak.Make(&v.Raw()[0]))
	return v.QueueOffset() < f.below
}

// All stores share the pools of buffers. So no other read may run during the check: it could take the released buffer.
func TestReleasedBatchKeepsNothingOfItsRecords(t *testing.T) {
	rows := map[string]int64{"all accepted": 600, "the last ones rejected": 100, "all rejected": 0}
	for name, below := range rows {
		s, readers := openBacklog(t, 1, 600, warmlog.Options{})
		filter, request := &watchingFilter{below: below}, readers[0].Request
		request.Filter = filter
		var b getmessage.Batch
		if must(t, s.Get(t.Context(), &request, &b)); len(filter.seen) == 0 {
			t.Fatalf("%s: the pull has read no record", name)
		}
		b.Release()
		must(t, s.Close()) // ends its read-ahead
		runtime.GC()
		runtime.GC() // the second one empties the pools of buffers
		for i, record := range filter.seen {
			if record.Value() != nil {
				t.Errorf("%s: record %d is still in memory", name, i)
				break
			}
		}
		runtime.KeepAlive(&b)
	}
}
