package upgrade_test

import (
	"strconv"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// That slave supplies no single records on the connection for fetches, so the master asks it as a client.
func TestMessageAtASlaveOfTheLastReleaseCanBeSentBack(t *testing.T) {
	t.Parallel()
	master, slave := newMember(t, 0), newMember(t, 1)
	master.start(today, "--retention-bytes", "1MiB", "--in-sync", "1")
	slave.start(lastRelease, "--master-ha", master.ha())
	c := master.client()
	id := field(c.retry(send("Orders", 0, "old", nil)), "msgId")
	physical, err := strconv.ParseInt(id[len(id)-16:], 16, 64)
	storetest.Must(t, err)
	for range 100 {
		c.retry(send("Other", 0, strings.Repeat("x", 8<<10), nil))
	}
	c.ask(request(remoting.DeleteExpiredCommitLog, "", nil))
	query := fields{"topic": "Orders", "key": "k", "maxNum": "1", "beginTimestamp": "0", "endTimestamp": "0"}
	waitfor.True(t, "a history", func() bool {
		_, err := c.try(request(remoting.QueryMessage, "", query))
		return err != nil && strings.Contains(err.Error(), "has not seen")
	})

	c.ask(request(remoting.ConsumerSendBack, "", fields{"group": "G", "offset": itoa(physical), "delayLevel": "1"}))
	waitfor.True(t, "the retry", func() bool {
		a := c.ask(request(remoting.GetMaxOffset, "", fields{"topic": "%RETRY%G", "queueId": "0"}))
		return field(a, "offset") == "1"
	})
}
