package upgrade_test

import (
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

// The slave has no number in its options, so it shows what it has learned from its master.
func TestSlaveOfRelease04EndsALoweringAndLearnsTheNumber(t *testing.T) {
	t.Parallel()
	release04.tool(t)
	config := embeddedConfig(t)
	config.Listen, config.Master = testport.Address(t), testport.Address(t)
	s := storetest.Create(t, t.TempDir(), warmlog.Options{SegmentSize: 64 << 10, Role: getmessage.Slave})
	master, err := replication.Start(s, replication.Options{Listen: config.Master, Acks: 1, DeadAfter: time.Second})
	storetest.Must(t, err)
	defer master.Close()
	storetest.Must(t, master.LowerAcks(t.Context(), 0))
	waitfor.Call(t, "the master", master.WaitForSlaves)
	appendBatch(t, s)

	slave := release04.embed(t, config)
	waitfor.Equal(t, "the number at the slave", 1, func() int {
		status, err := slave.Status()
		storetest.Must(t, err)
		return status.Replication.Acks
	})
	waitfor.Call(t, "the slave", master.WaitForSlaves)
	if placed := appendBatch(t, s); placed[0].Replicas != 1 {
		t.Errorf("a message has %d replicas", placed[0].Replicas)
	}
	storetest.Must(t, master.Close())
	storetest.Must(t, slave.Promote(false))
	waitfor.Equal(t, "the messages at the slave", 6, func() int {
		read, _ := slave.Read("orders", 0)
		return len(read.Bodies)
	})
}

func TestRelease04EndsALoweringInItsStore(t *testing.T) {
	t.Parallel()
	release04.tool(t)
	config := embeddedConfig(t)
	config.Listen, config.Acks = testport.Address(t), 1
	today.embed(t, config).Close()
	s, err := warmlog.Open(config.Dir, warmlog.Options{Role: getmessage.Slave})
	storetest.Must(t, err)
	defer s.Close()
	master, err := replication.Start(s, replication.Options{Name: config.Listen, Listen: config.Listen, Acks: 1})
	storetest.Must(t, err)
	storetest.Must(t, master.LowerAcks(t.Context(), 0))
	storetest.Must(t, master.Close())
	storetest.Must(t, s.Close())

	for _, step := range []struct {
		release       release
		acks, restore int
	}{{today, 0, 1}, {release04, 1, 0}, {today, 1, 0}} {
		p := step.release.embed(t, config)
		status := waitfor.State(t, "a master", func() (replication.Status, bool) {
			status, err := p.Status()
			return status.Replication, err == nil && status.Role == "master"
		})
		if status.Acks != step.acks || status.RestoreAcks != step.restore {
			t.Errorf("%s waits for %d slaves, and restores %d", step.release, status.Acks, status.RestoreAcks)
		}
		p.Close()
	}
}
