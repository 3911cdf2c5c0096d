package node_test

import (
	"errors"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

// listEachOther makes each of two nodes the only replica of the other one, from their next start on.
func listEachOther(one, other *member) {
	one.options.Replication.Replicas = []string{other.options.Replication.Listen}
	other.options.Replication.Replicas = []string{one.options.Replication.Listen}
}

func TestPairGoesOnWithASlaveOnANewMachine(t *testing.T) {
	bubble.Each(t, map[string]func(master, lost, slave *member){
		"the master restarts": func(master, _, _ *member) {
			master.close()
			master.open().fill("later", 1)
		},
		"the old node returns": func(master, lost, _ *member) { lost.open().follows(master) },
		"readers wait for the old node": func(master, _, _ *member) {
			time.Sleep(absence)
			master.waitsAt(5)
		},
		"a promotion counts the old node": func(master, lost, slave *member) {
			t := master.t
			master.close()
			if err := slave.Promote(t.Context(), false); !errors.Is(err, replication.ErrIncomplete) {
				t.Fatalf("a promotion without two of three nodes: %v", err)
			}
			lost.open()
			storetest.Must(t, slave.Promote(t.Context(), false))
		},
	}, func(t *testing.T, then func(master, lost, slave *member)) {
		master, lost := newPair(t, smallSegments, synchronous)
		listEachOther(master, lost)
		master.open()
		lost.open().follows(master)
		waitfor.Call(t, "the master", master.Ready)
		master.leavesHistoryTo(lost, 1)
		lost.close()
		master.close()

		slave := master.newSlave("c", smallSegments, synchronous)
		listEachOther(master, slave)
		master.with(keeping(1)).open()
		slave.open().follows(master)
		master.fill("new", 1)
		time.Sleep(exchange)
		then(master, lost, slave)
	})
}
