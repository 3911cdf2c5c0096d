package interop

import (
	"syscall"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

func TestFrozenSlaveLeavesTheRoutesAndReturns(t *testing.T) {
	t.Parallel()
	for kind, start := range map[string]func(testing.TB) string{"ours": named, "RocketMQ's": realNameServer} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			names := start(t)
			master := newNode(t, names, "--dead-after=1s")
			slave := newNode(t, names, "--dead-after=1s", "--broker-id=1")
			master.start()
			slave.start()
			isListed := func() bool { return listed(t, names, slave.address) }
			waitfor.Equal(t, "the slave is in the routes", true, isListed)

			slave.running.Signal(syscall.SIGSTOP)
			frozen := time.Now()
			waitfor.Equal(t, "the frozen slave is in the routes", false, isListed)
			if took := time.Since(frozen); took > time.Minute { // name servers keep other brokers for two minutes
				t.Errorf("the slave has left after %v", took)
			}
			slave.running.Signal(syscall.SIGCONT)
			waitfor.Equal(t, "the thawed slave is in the routes", true, isListed)
		})
	}
}
