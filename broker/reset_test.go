package broker_test

import (
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// The master moves the consumer, and then sends it to the slave, which has received the same reset.
func TestResetMovesAConsumerOnceAtMasterAndSlave(t *testing.T) {
	t.Parallel()
	b := newBacklog(t)
	atSlave := connect(t, b.addSlave(b.options(t.TempDir(), 1)))
	b.atMaster.consumer("billing", "Orders")
	b.atMaster.commit("billing", "Orders", 0, 20)
	atSlave.awaitCommitted("billing", 20)
	must(t, b.master.ResetOffset("Orders", "billing", 0, 0))
	atSlave.awaitCommitted("billing", 0)

	wantCode(t, b.atMaster.pull("billing", "Orders", 0, 20, 0), remoting.PullOffsetMoved)
	waitfor.Spin(t, "the suggested broker", func() (int64, bool) {
		id := b.suggested("billing", 0, 0)
		return id, id == 1
	})
	if a := atSlave.pull("billing", "Orders", 0, 1, 0); a.Code != remoting.Success {
		t.Errorf("the slave answers %s, and the next offset %d", a.Remark, field(t, a, "nextBeginOffset"))
	}
}
