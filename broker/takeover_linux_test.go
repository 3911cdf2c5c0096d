package broker_test

import (
	"testing"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/internal/testing/etcdtest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

func TestImportedWorkOutlastsAChangeOfTheLeader(t *testing.T) {
	t.Parallel()
	etcd := etcdtest.Start(t)
	h := inherit(t, "5.3.3-waiting")
	first, lease := elected(t, etcd, h.with(broker.Options{ID: 1, Init: true}))
	second, _ := elected(t, etcd, h.with(broker.Options{ID: 2, Dir: t.TempDir()}))
	waitfor.Equal(t, "the size of the in-sync set", 2, func() int {
		state, _ := lease.Watch(t.Context(), 0) // empty after an error
		return len(state.InSync)
	})
	h.awaitLog("timers=20 pops=1")
	h.wantAvailable(first)
	follows(t, second, first)
	connect(t, second).awaitTopic("Retried")
	must(t, first.Close())
	waitfor.True(t, "the new leader", second.Node().IsMaster)
	h.wantWaiting(second)
}
