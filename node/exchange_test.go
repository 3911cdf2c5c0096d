package node_test

import (
	"testing"

	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

func TestCloseDeliversTheLastCommit(t *testing.T) {
	t.Parallel()
	for _, stops := range []string{"master", "slave"} {
		t.Run(stops, func(t *testing.T) {
			leaving, staying := openPair(t)
			leaving.fill("x", 9)
			staying.follows(leaving)
			if stops == "slave" {
				leaving, staying = staying, leaving
			}
			leaving.commit(1)
			staying.hasOffset(1)
			leaving.commit(9)
			leaving.close()
			staying.hasOffset(9)
		})
	}
}

func TestHungSlaveDoesNotPreventClose(t *testing.T) {
	t.Parallel()
	master := newMember(t, "a")
	master.options.Replication.DeadAfter = forever
	slave := master.open().newSlave("b")
	hangs, proceed := make(chan struct{}), make(chan struct{})
	defer close(proceed)
	slave.options.Replication.DeadAfter = forever
	slave.options.Replication.Received = func(replication.Document) {
		close(hangs)
		<-proceed
	}
	slave.open().follows(master)
	storetest.Must(t, master.Replication().ShareDocument(replication.Document{Name: "own"}))
	waitfor.Receive(t, "the hung slave", hangs)
	waitfor.Return(t, "Close", func() { _ = master.Close() })
	master.close()
}

func TestStatusReportsOffsetsThatCannotBeShared(t *testing.T) {
	t.Parallel()
	m := newMember(t, "a").open()
	m.fill("x", 1)
	filler := make([]byte, 256<<20)
	for version := int64(1); m.Replication().ShareDocument(
		replication.Document{Name: "filler", Version: version, Data: filler}) != nil; version++ {
		filler = filler[1:]
	}
	m.commit(1)
	waitfor.True(t, "the report", func() bool { return m.Status().OffsetsUnshared })
	storetest.Must(t, m.Replication().ShareDocument(replication.Document{Name: "filler"}))
	storetest.Must(t, m.Reset(topic, group, 0, 0))
	waitfor.True(t, "the end of the report", func() bool { return !m.Status().OffsetsUnshared })
}
