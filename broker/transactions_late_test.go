package broker_test

import (
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication"
)

func TestLateCommitDeliversOnceAcrossFailOver(t *testing.T) {
	checks := broker.TransactionOptions{Timeout: time.Millisecond, CheckInterval: time.Millisecond, MaxChecks: 1}
	master := begin(t, broker.Options{Transactions: checks})
	slave := open(t, broker.Options{ID: 1, Master: replication.At(master.Node().Address().String())})
	c := connect(t, master)
	before, after, failed := c.half("before"), c.half("after"), c.half("failed")
	c.awaitEnded(master)
	wantStored(t, master, "TRANS_CHECK_MAX_TIME_TOPIC", "after", "before", "failed")
	wantCode(t, c.endHalf(before, message.SysFlagCommit), remoting.Success)
	wantCode(t, c.endHalf(failed, message.SysFlagRollback), remoting.Success)
	wantStored(t, master, "Orders", "before")
	_, end := master.Store().Bounds()
	waitfor.AtLeast(t, "the end of the copy", end, func() int64 {
		_, copied := slave.Store().Bounds()
		return copied
	})
	must(t, master.Close())
	must(t, slave.Promote(t.Context(), true))
	c = connect(t, slave)
	for _, half := range [][]any{before, after, failed, after} {
		wantCode(t, c.endHalf(half, message.SysFlagCommit), remoting.Success)
	}
	wantStored(t, slave, "Orders", "after", "before")
}
