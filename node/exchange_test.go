package node_test

import (
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

func TestCloseDeliversTheLastCommit(t *testing.T) {
	bubble.Each(t, map[string]bool{"master": false, "slave": true}, func(t *testing.T, slaveStops bool) {
		leaving, staying := openPair(t)
		leaving.fill("x", 9)
		staying.follows(leaving)
		if slaveStops {
			leaving, staying = staying, leaving
		}
		leaving.commit(1)
		staying.hasOffset(1)
		leaving.commit(9)
		leaving.close()
		staying.hasOffset(9)
	})
}

func TestHungSlaveDoesNotPreventClose(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master := newMember(t, "a").open()
		slave := master.newSlave("b")
		hangs, proceed := make(chan struct{}), make(chan struct{})
		defer close(proceed)
		slave.options.Replication.Received = func(replication.Document) {
			close(hangs)
			<-proceed
		}
		slave.open().follows(master)
		master.Replication().SetDocument(replication.Document{Name: "own"})
		waitfor.Receive(t, "the hung slave", hangs)
		began := time.Now()
		master.close()
		if took := time.Since(began); took != 5*time.Second {
			t.Errorf("Close takes %v", took)
		}
		master.close()
	})
}

func TestStatusReportsOffsetsThatCannotBeShared(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a").open()
		m.fill("x", 1)
		filler := make([]byte, 256<<20)
		for version := int64(1); !m.Replication().SetDocument(
			replication.Document{Name: "filler", Version: version, Data: filler}); version++ {
			filler = filler[1:]
		}
		m.commit(1)
		waitfor.True(t, "the report", func() bool { return m.Status().OffsetsUnshared })
		m.Replication().SetDocument(replication.Document{Name: "filler"})
		storetest.Must(t, m.Reset(topic, group, 0, 0))
		waitfor.True(t, "the end of the report", func() bool { return !m.Status().OffsetsUnshared })
	})
}
