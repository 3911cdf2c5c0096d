package broker_test

import (
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// The program's own readers decide what retention keeps, but the clients' groups can lag as well.
func TestGroupOfClientsGetsCopiesBesideOtherReaders(t *testing.T) {
	var o broker.Options
	o.Store.Memory.Bytes, parts.SetupOf(&o.Store).MinHorizon = 1<<20, 1<<20
	o.Store.Retention.Readers = storetest.StuckAt("Exports", 0, map[string]int64{"export": 0})
	b := open(t, o)
	c := connect(t, b)
	c.send("Orders", 0, "order")
	c.consumer("billing", "Orders")
	c.commit("billing", "Orders", 0, 0)
	for range 20 {
		c.send("Orders", 0, strings.Repeat("o", 10<<10))
		c.send("Clicks", 0, strings.Repeat("c", 90<<10))
	}
	waitfor.AtLeast(t, "the copies", 10<<10, func() int64 { return b.Store().Stats().Cold.CacheBytes })
}
