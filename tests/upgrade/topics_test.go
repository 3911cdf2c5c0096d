package upgrade_test

import (
	"reflect"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	embedded "github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
)

// That slave applies the trims of a limit, and deletes the record of the topic without a snapshot.
func TestSlaveOfRelease05GetsTheTopicsAfterItsUpgrade(t *testing.T) {
	t.Parallel()
	const count = 800
	ctx, o := t.Context(), embedded.Options{ClientAddress: "master"}
	o.Replication.Listen, o.Replication.Acks, o.Store.SegmentSize = testport.Address(t), 1, 64<<10
	c := embeddedConfig(t)
	c.Listen, c.Master = testport.Address(t), o.Replication.Listen
	slave := release05.embed(t, c)
	master, err := embedded.Open(ctx, t.TempDir(), o)
	storetest.Must(t, err)
	defer master.Close()
	waitfor.Call(t, "the master", master.Ready)
	orders := embedded.Topic{Name: "orders", Queues: 2, Metadata: []byte("id"), MaxMessages: 10}
	storetest.Must(t, master.CreateTopic(ctx, orders))
	for offset := range int64(count) {
		_, err := master.Append(ctx, storetest.Message("orders", 0, offset, 1024))
		storetest.Must(t, err)
	}
	_, err = master.Store().Retain(ctx)
	storetest.Must(t, err)
	waitfor.True(t, "the trim", func() bool {
		copied, err := slave.Read("orders", 0)
		return err == nil && copied.First == count-10
	})
	slave.Close()
	stopped, err := warmlog.Open(c.Dir, warmlog.Options{})
	storetest.Must(t, err)
	_, err = stopped.Retain(ctx)
	storetest.Must(t, err)
	if begin, _ := stopped.Bounds(); begin == 0 {
		t.Fatal("the slave still has the record")
	}
	storetest.Must(t, stopped.Close())

	upgraded, err := embedded.Open(ctx, c.Dir, embedded.Options{
		ClientAddress: c.Listen, Replication: replication.Options{Listen: c.Listen, Master: replication.At(c.Master)},
	})
	storetest.Must(t, err)
	defer upgraded.Close()
	waitfor.State(t, "the topic", func() (embedded.Topic, bool) {
		got, _ := upgraded.Topic(ctx, "orders")
		return got, reflect.DeepEqual(got, orders)
	})
}
