package upgrade_test

import (
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// A broker of release 0.4 cannot take the request of the tool, but as a slave it follows the trim of its master.
func TestTrimAtRunningBrokersOfTwoReleases(t *testing.T) {
	t.Parallel()
	master, slave := newMember(t, 0), newMember(t, 1)
	slave.flags = append(slave.flags, "--master-ha", master.ha())
	master.start(today)
	slave.start(release04)
	master.client().retry(send("Orders", 0, "a", nil))
	trimAt := func(n *node) []string {
		return []string{"trim", "--broker", n.address(), "--topic", "Orders", "--all-queues", "--all"}
	}
	if _, err := today.try(t, trimAt(slave)...); err == nil || !strings.Contains(err.Error(), "upgrade it") {
		t.Errorf("the broker of 0.4 answers %v", err)
	}
	today.run(t, trimAt(master)...)
	waitfor.Equal(t, "the first offset at the slave", "1", func() string {
		first := request(remoting.GetMinOffset, "", fields{"topic": "Orders", "queueId": "0"})
		return field(slave.client().ask(first), "offset")
	})
}
