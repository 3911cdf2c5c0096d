package offsets

import (
	"fmt"
	"testing"

	"github.com/warmlog/warmlog/internal/files/tables"
)

func TestLagsOmitUnknownQueuesAndAreNeverNegative(t *testing.T) {
	c := tables.NewConsumers(nil)
	c.Commit("orders", "g", 0, 40)
	c.Commit("orders", "g", 1, 200)
	c.Commit("gone", "g", 0, 1)
	ends := map[int32]int64{0: 100, 1: 50} // the second queue was deleted and has new messages
	total := int64(0)
	lags := lagsOf(c, func(topic string, queue int32) (int64, bool) { return ends[queue], topic == "orders" })
	for _, l := range lags {
		total += l.Messages()
	}
	if len(lags) != 2 || total != 60 {
		t.Errorf("%v", lags)
	}
}

func TestLagsAskForEachQueueOnce(t *testing.T) {
	c := tables.NewConsumers(nil)
	for i := range 100 {
		c.Commit("T", fmt.Sprint("g", i), int32(i%2), 3)
	}
	calls := 0
	lags := lagsOf(c, func(_ string, queue int32) (int64, bool) {
		calls++
		return 10, queue == 0
	})
	if calls != 2 || len(lags) != 50 || lags[0].Messages() != 7 {
		t.Errorf("%d calls for %v", calls, lags)
	}
}
