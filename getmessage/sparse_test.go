package getmessage_test

import (
	"net/netip"
	"testing"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/pagecache"
)

// uncachedLog is a resident log that needs a system call to tell that of each range.
type uncachedLog struct{ memoryLog }

func (l uncachedLog) Fresh() int64 { return int64(len(l.memoryLog)) }
func (l uncachedLog) Map(int64) (int64, []byte, pagecache.Mapping, error) {
	return 0, l.memoryLog, uncached{}, nil
}

type uncached struct{ resident }

func (uncached) Lookup(_, _ int64) (pagecache.Presence, time.Duration) { return pagecache.Unknown, 0 }
func (uncached) Query(_, _ int64) pagecache.Answer {
	return pagecache.Answer{Presence: pagecache.InMemory, Calls: 1}
}

func TestLargePullGetsResidentRecordsThatAreFarApart(t *testing.T) {
	const count, gap = 100, 8 << 10
	var log memoryLog
	var queue memoryQueue
	host := netip.MustParseAddrPort("127.0.0.1:10911")
	for i := range int64(count) {
		log = append(log, make([]byte, gap)...)
		at := len(log)
		log = message.AppendRecord(log, &message.Message{Topic: "orders", BornHost: host}, host, false)
		message.Stamp(log[at:], i, int64(at), 1, false)
		queue = consumequeue.Entry{Offset: int64(at), Size: int32(len(log) - at)}.AppendTo(queue)
	}
	reader := getmessage.Reader{Log: uncachedLog{log}, Threshold: func() int64 { return 1 << 30 }}
	var batch getmessage.Batch
	defer batch.Release()
	must(t, reader.Get(t.Context(), queue, &getmessage.Request{Topic: "orders", MaxMessages: 500}, &batch))
	if got := len(batch.Records()); got != count {
		t.Errorf("the pull has got %d of %d messages", got, count)
	}
}
