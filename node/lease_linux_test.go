package node_test

import (
	"errors"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/etcdtest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/replication/etcdlease"
)

func TestLeaseElectsAnotherMaster(t *testing.T) {
	t.Parallel()
	etcd := etcdtest.Start(t)
	withEtcd := func(name string) *member {
		lease, err := etcdlease.Open(etcdlease.Options{Endpoints: []string{etcd.Address}, Cluster: "default"})
		storetest.Must(t, err)
		t.Cleanup(func() { lease.Close() })
		m := newMember(t, name)
		m.options.Replication.Lease = lease
		return m
	}
	a, b := withEtcd("a"), withEtcd("b")
	a.options.Replication.Init = true
	a.options.Replication.Acks = 1 // b is in sync once an append has returned
	a.open()
	bReaches := b.watch()
	b.open()
	waitfor.Call(t, "the slave", a.Replication().WaitForSlaves)
	// Both nodes sync several new files for their first record. On a busy disk that takes longer than AckTimeout.
	if _, err := a.Append(t.Context(), &message.Message{Topic: topic}); !errors.Is(err, replication.ErrNotHeld) {
		storetest.Must(t, err)
	}
	b.follows(a)
	a.fill("first", 39)
	b.follows(a)
	b.namesMaster(a.self())
	c := newConsumer(node.Committed, a, b)
	c.step()
	a.commit(c.offset)
	b.hasOffset(c.offset)

	epoch := a.Status().Epoch
	a.close()
	bReaches(node.State{Role: node.Master, Epoch: epoch + 1, Master: b.self()})
	storetest.Must(t, b.SetAcks(t.Context(), 0)) // the number of the group has outlasted a
	b.fill("second", 10)
	c.readTo(50)
	c.hasReceived(0, 50)
}
