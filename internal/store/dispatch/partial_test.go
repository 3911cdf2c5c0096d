package dispatch_test

import (
	"net/netip"
	"testing"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/testing/enginetest"
	"github.com/warmlog/warmlog/message"
)

func TestFailureWithinBatchPublishesNoneOfIt(t *testing.T) {
	p := enginetest.NewParts(t)
	single := p.Append(t, 0, 1)[0]
	batch := make([]commitlog.Record, 3) // its last record is in the next segment
	for i := range batch {
		m := message.Message{Topic: topic, QueueID: int32(i % 2), Body: make([]byte, 1000)}
		data := message.AppendRecord(nil, &m, netip.AddrPort{}, false)
		batch[i] = commitlog.Record{Data: data, Queue: &p.Next[i%2], Continues: true}
	}
	must(t, p.Appender.Append(batch, single.StoreTime+1))
	p.Overwrite(t, batch[2].Offset+4, []byte("none"))
	p.Dispatcher.Drain()
	if p.Health.DispatchFailure() == nil {
		t.Fatal("dispatch has not failed")
	}
	if off, time := p.Dispatcher.Offset(), p.Dispatcher.LastTime(); off != single.End() || time != single.StoreTime {
		t.Errorf("dispatched up to %d and the time %d, want %d and %d", off, time, single.End(), single.StoreTime)
	}
	p.CheckBounds(t, 0, 0, 1)
	p.CheckBounds(t, 1, 0, 0)
}
