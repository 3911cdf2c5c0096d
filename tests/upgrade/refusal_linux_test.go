package upgrade_test

import (
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/nodeproc"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// refusedRelease is the newest release with which a node does not replicate.
const refusedRelease release = "b48bdf1" // 0.7

// An operator skips a release at one node of a pair. No record passes between the nodes, and none is lost when the
// other node is upgraded, too. This needs the build of a further release, so package replication has the quick tests.
func TestNodeOfRelease07IsRefusedAsMasterAndAsSlave(t *testing.T) {
	long.Full(t)
	t.Parallel()
	storetest.Each(t, map[string]int{"old master": 1, "old slave": 0}, func(t *testing.T, upgraded int) {
		pair := newMembers(t, 2)
		master, slave := pair[0], pair[1]
		slave.config.Master = master.config.Listen
		master.start(refusedRelease)
		slave.start(refusedRelease)
		master.AwaitLeading(slave.Process)
		appendOrders(t, master.Process)
		slave.awaitQueue("orders", 0, 30)

		pair[upgraded].start(today)
		waitfor.State(t, "the refusal at the slave", func() (string, bool) {
			s, err := slave.Status()
			storetest.Must(t, err)
			return s.Replication.State, strings.Contains(s.Replication.State, "a release before 0.8")
		})
		if err := master.Append(nodeproc.Message{Topic: "unconfirmed"}); err == nil {
			t.Error("the slave has confirmed a message")
		}
		slave.awaitQueue("unconfirmed", 0, 0)

		pair[1-upgraded].start(today)
		master.AwaitLeading(slave.Process)
		appendOrders(t, master.Process)
		master.awaitQueue("orders", 0, 60)
		slave.awaitQueue("orders", 0, 60)
	})
}
