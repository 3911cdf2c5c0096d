package cluster

import (
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog/broker/internal/clients"
	"github.com/warmlog/warmlog/broker/internal/metadata"
	"github.com/warmlog/warmlog/broker/internal/traffic"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/node/lifecycle"
	"github.com/warmlog/warmlog/internal/node/router"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

// start returns a cluster on a real node, without a broker. master is nil for the master.
func start(t *testing.T, id int64, master *Cluster, changes ...func(*Options)) *Cluster {
	dir := t.TempDir()
	var c *Cluster
	tables := metadata.New(metadata.Options{
		Dir: dir, MaxBytes: 1 << 20,
		Changed:    func() { c.TopicsChanged() },
		OwnsDelays: func() bool { return c.OwnsDelays() },
	})
	storetest.Must(t, tables.Load())
	o := Options{
		Name: "a", ID: id, Address: "192.0.2.1:10911", Logger: slog.New(slog.DiscardHandler),
		Tables: tables, Consumers: clients.NewConsumers(1 << 20), Locks: clients.NewLocks(1 << 20),
		Traffic: traffic.New(),
	}
	for _, change := range changes {
		change(&o)
	}
	c = New(o)
	options := lifecycle.Options{ClientAddress: c.o.Address, Received: c.Receive, Collect: c.CollectOffsets}
	options.Store.SegmentSize = 1 << 20
	options.Replication = replication.Options{Name: router.BrokerName(id), Listen: testport.Address(t)}
	if master != nil {
		options.Replication.Master = replication.At(master.replication.Address().String())
	}
	n, err := lifecycle.Open(t.Context(), dir, options)
	storetest.Must(t, err)
	c.Start(n)
	t.Cleanup(func() {
		c.Close()
		storetest.Must(t, n.Close())
	})
	return c
}

func TestTopicsAreSentBothWaysAndSaved(t *testing.T) {
	master := start(t, 0, nil)
	slave := start(t, 1, master)
	for topic, pair := range map[string][2]*Cluster{"Down": {master, slave}, "Up": {slave, master}} {
		_, err := pair[0].o.Tables.EnsureTopic(topic, 3)
		storetest.Must(t, err)
		path := filepath.Join(pair[1].node.Store().Dir(), "config", "topics.json")
		waitfor.Equal(t, "the saved queues of "+topic, 3, func() int32 {
			saved, _, err := tables.LoadTopics(path)
			if err != nil {
				return 0
			}
			return saved.Table[topic].ReadQueues
		})
	}
}

func TestPromotionSwapsTheIDsAndTheOwnerOfDelays(t *testing.T) {
	first := start(t, 0, nil)
	second := start(t, 7, first)
	expect := func(master, slave *Cluster, delayed int64) {
		t.Helper()
		master.o.Tables.SetDelayed(1, delayed)
		waitfor.Equal(t, "the delays of the slave", delayed, func() int64 { return slave.o.Tables.Delayed(1) })
		waitfor.Equal(t, "the id of the slave", 7, func() int64 { return slave.registration().ID })
		if r := master.registration(); r.ID != 0 || r.Topics == nil || slave.registration().Topics != nil {
			t.Errorf("the master registers as %+v, and the slave as %+v", r, slave.registration())
		}
	}
	expect(first, second, 5)
	storetest.Must(t, second.Promote(t.Context(), false))
	expect(second, first, 9)
}
