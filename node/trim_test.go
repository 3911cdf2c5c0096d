package node_test

import (
	"errors"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
)

func TestTrimSurvivesAPromotion(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master := newMember(t, "a", smallSegments, synchronous)
		slave := master.open().newSlave("b", smallSegments).open()
		master.fill("old", filled)
		slave.follows(master)
		var notMaster *node.NotMasterError
		err := slave.Trim(t.Context(), topic, 0, 300)
		if !errors.As(err, &notMaster) || notMaster.Master != master.self() {
			t.Fatalf("the slave answers %v", err)
		}
		storetest.Must(t, master.Trim(t.Context(), topic, 0, 300))
		master.close()
		slave.losesMaster()
		storetest.Must(t, slave.Promote(t.Context(), false))
		master.options.Replication.Master = replication.At(slave.options.Replication.Listen)
		master.open().follows(slave)
		if p := slave.pull(0); !p.Moved || p.NextOffset != 300 || p.Lost != 300 {
			t.Errorf("the new master answers %+v", p)
		}
		for _, m := range []*member{slave, master} {
			waitfor.True(t, "the deletion of the trimmed segments", func() bool {
				_, err := m.Store().Retain(t.Context())
				return err == nil && len(m.Store().Segments()) <= 2
			})
		}
	})
}

// The slave has not deleted the trimmed segments yet, so that the master looks for the messages there.
func TestTrimmedConsumerIsMovedAlthoughASlaveHasTheSegments(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master := newMember(t, "a", smallSegments).open()
		slave := master.newSlave("b", smallSegments)
		slave.options.Store.PauseRetention = true
		slave.open()
		master.fill("old", filled)
		storetest.Must(t, master.Trim(t.Context(), topic, 0, 300))
		slave.follows(master)
		waitfor.True(t, "the deletion at the master", func() bool {
			_, err := master.Store().Retain(t.Context())
			return err == nil && master.Store().Stats().Min > 0
		})
		master.knowsStartOf(slave)
		for _, nodes := range [][]*member{{master, slave}, {slave, master}} {
			c := newConsumer(0, nodes...)
			c.readTo(filled)
			c.hasReceived(300, filled)
		}
	})
}
