package getmessage_test

import (
	"context"
	"net/netip"
	"testing"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/pagecache"
)

// truncatedLog is truncated after a pull has read the bounds of log and queue.
type truncatedLog struct {
	memoryLog
	queue *truncatedQueue
	end   int64
}

func (l truncatedLog) Map(off int64) (int64, []byte, pagecache.Mapping, error) {
	l.queue.memoryQueue = l.queue.memoryQueue[:l.queue.end*consumequeue.EntrySize]
	if off >= l.end {
		return 0, nil, nil, commitlog.ErrBeyond
	}
	return 0, l.memoryLog[:l.end], resident{}, nil
}

type truncatedQueue struct {
	memoryQueue
	end int64
}

// A pull that meets a truncation must not skip messages: the offsets get new ones.
func TestPullDuringTruncationSkipsNothing(t *testing.T) {
	var log memoryLog
	queue := &truncatedQueue{end: 1}
	host := netip.MustParseAddrPort("127.0.0.1:10911")
	ends := []int64{}
	for i := range int64(3) {
		at := len(log)
		log = message.AppendRecord(log, &message.Message{Topic: "orders", BornHost: host, Body: []byte("x")}, host, false)
		message.Stamp(log[at:], i, int64(at), 1, false)
		queue.memoryQueue = consumequeue.Entry{Offset: int64(at), Size: int32(len(log) - at)}.AppendTo(queue.memoryQueue)
		ends = append(ends, int64(len(log)))
	}
	limits, err := getmessage.Limits{}.WithDefaults()
	must(t, err)
	reader := getmessage.Reader{Log: truncatedLog{log, queue, ends[0]}, Limits: limits, Threshold: func() int64 { return 1 << 30 }}
	var batch getmessage.Batch
	defer batch.Release()
	must(t, reader.Get(context.Background(), queue, &getmessage.Request{Topic: "orders", Offset: 1}, &batch))
	if batch.Status != getmessage.OffsetOverflowOne || batch.NextOffset != 1 || len(batch.Corrupt) > 0 {
		t.Errorf("%v, next offset %d, corrupt %v; want OFFSET_OVERFLOW_ONE, 1", batch.Status, batch.NextOffset, batch.Corrupt)
	}
}
