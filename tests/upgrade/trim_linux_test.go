package upgrade_test

import (
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

func TestTrimAtRunningBrokersOfTwoReleases(t *testing.T) {
	t.Parallel()
	bothWays(t, func(t *testing.T, ofMaster, ofSlave release) {
		master, slave := newMember(t, 0), newMember(t, 1)
		master.start(ofMaster)
		slave.start(ofSlave, "--master-ha", master.ha())
		master.client().retry(send("Orders", 0, "a", nil))
		today.run(t, "trim", "--broker", master.address(), "--topic", "Orders", "--all-queues", "--all")
		waitfor.Equal(t, "the first offset at the slave", "1", func() string {
			first := request(remoting.GetMinOffset, "", fields{"topic": "Orders", "queueId": "0"})
			return field(slave.client().ask(first), "offset")
		})
	})
}
