package broker_test

import (
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

// The log of the former master begins again below the place up to which it had applied settings and offsets.
func TestFormerMasterWithoutTheForkGetsSettingsAndOffsets(t *testing.T) {
	t.Parallel()
	fill := func(b *broker.Broker) {
		for range 20 {
			large := &message.Message{Topic: "Orders", QueueID: 1, Body: make([]byte, 200<<10)}
			_, err := b.Store().Append(t.Context(), large)
			must(t, err)
		}
	}
	m := newMembers(t, nil)
	former := m.start(0, 0)
	slave := m.start(1, 1)
	former.succeeds(former.setQueues("Orders", 2), former.setRetries("Audit", 5))
	former.sendNumbers(0, 3)
	slave.awaitOrders(0, 3)
	m.stop(1)
	former.sendNumbers(3, 6)
	former.commit("Audit", "Orders", 0, 6)
	fill(m.running[0])
	must(t, m.running[0].Store().SetRetention(warmlog.Retention{MaxBytes: 1 << 20}))
	retain(t, m.running[0])
	if begin, _ := m.running[0].Store().Bounds(); begin == 0 {
		t.Fatal("the log has not lost the fork")
	}
	m.stop(0)

	master := m.start(1, 1)
	m.promote(1)
	master.succeeds(master.setQueues("Orders", 5))
	master.sendNumbers(3, 8)
	fill(m.running[1])
	former = m.start(0, 2)
	former.awaitOrders(0, 8)
	former.awaitSettings(master.settings())
	for _, c := range []client{former, master} {
		waitfor.Equal(t, "the offset of the group", 3, func() int64 { return c.committed("Audit", "Orders", 0) })
	}
}
