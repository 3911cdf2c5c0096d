package broker_test

import (
	"math"
	"os"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
)

// A segment that cannot be read is an error for the client, and not a queue or a search without messages.
func TestLookupsReportAnUnreadableSegment(t *testing.T) {
	b := open(t, broker.Options{})
	c := connect(t, b)
	c.succeeds(c.send("Orders", 0, "x", "KEYS", "wanted"))
	for range 3 {
		c.succeeds(c.send("Orders", 1, strings.Repeat("x", 400<<10)))
	}
	must(t, b.Store().Checkpoint(t.Context()))
	must(t, os.Truncate(b.Store().Segments()[0].File, 0))
	for _, answer := range []*remoting.Command{
		c.ask(remoting.GetEarliestStoreTime, "", "topic", "Orders", "queueId", 0),
		c.ask(remoting.SearchOffsetByTimestamp, "", "topic", "Orders", "queueId", 0, "timestamp", 0),
		c.ask(remoting.QueryMessage, "", "topic", "Orders", "key", "wanted", "maxNum", 1,
			"beginTimestamp", 0, "endTimestamp", math.MaxInt64),
	} {
		wantCode(t, answer, remoting.SystemError)
	}
}
