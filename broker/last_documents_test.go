package broker_test

import (
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// Without the last lock, the slave would grant the queue to a second consumer.
func TestStoppingMasterDeliversItsLastLockAndCommit(t *testing.T) {
	t.Parallel()
	g := &group{t: t}
	master := open(t, g.options("", 0))
	g.lead(master)
	slave := open(t, g.options("", 1))
	c := connect(t, master)
	c.consumer("billing", "Orders")
	c.sendNumbers(0, 3)
	commit := func(offset int64) {
		wantCode(t, c.do(brokertest.Commit("billing", "Orders", 0, offset)), remoting.Success)
	}
	follows(t, slave, master)
	commit(1)
	connect(t, slave).awaitCommitted("billing", 1)

	commit(3)
	lock := `{"clientId":"ann","consumerGroup":"billing","mqSet":[{"queueId":0,"topic":"Orders"}]}`
	wantCode(t, c.ask(remoting.LockBatch, lock), remoting.Success)
	must(t, master.Close())
	connect(t, slave).awaitCommitted("billing", 3)
	waitfor.Equal(t, "the lock at the slave", "ann", func() string { return slave.LockHolder("billing", "Orders") })
}
