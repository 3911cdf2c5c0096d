package node_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/replication"
)

func TestCloseWaitsForABusyNode(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		const busy = 3 * time.Second
		var isHandled atomic.Bool
		master, slave := openPair(t, func(m *member) {
			m.options.Replication.Received = func(replication.Document) {
				time.Sleep(busy)
				isHandled.Store(true)
			}
		})
		storetest.Must(t, master.Replication().ShareDocument(replication.Document{Name: "own"}))
		began := time.Now()
		master.close()
		if took := time.Since(began); !isHandled.Load() || took > busy+time.Second {
			t.Errorf("Close takes %v, and the slave has confirmed: %v", took, isHandled.Load())
		}
		slave.close()
	})
}

func TestCloseWaitsForASilentNodeOnlyUntilItIsDisconnected(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		const deadAfter = time.Second
		master, slave := openPair(t, func(m *member) { m.options.Replication.DeadAfter = deadAfter })
		master.fill("x", 1)
		slave.machine.SetFault(master.machine, memnet.Fault{Cut: memnet.Silent})
		master.commit(1)
		began := time.Now()
		master.close()
		if took := time.Since(began); took > deadAfter {
			t.Errorf("Close takes %v", took)
		}
	})
}
