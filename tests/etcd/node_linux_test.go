package etcd

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/etcdtest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

func TestLeaseElectsAnotherMaster(t *testing.T) {
	t.Parallel()
	const group = "billing"
	etcd := etcdtest.Start(t).Address
	a, b := newMember(t, "a"), newMember(t, "b")
	a.options.Replication.Init, a.options.Replication.Acks = true, 1
	var reported atomic.Pointer[node.State]
	b.options.RoleChanged = func(s node.State) {
		if last := reported.Swap(&s); last != nil && *last == s {
			t.Errorf("%+v is reported twice", s)
		}
	}
	a.open(openLease(t, etcd))
	b.open(openLease(t, etcd))
	awaitInSync(t, openLease(t, etcd), 2)
	a.fill(0, 40)
	b.follows(a)
	_, err := b.Append(t.Context(), &message.Message{Topic: topic})
	notMaster, ok := errors.AsType[*node.NotMasterError](err)
	if !ok || notMaster.Master != a.Status().Self || !errors.Is(err, warmlog.ErrRole) {
		t.Errorf("the slave returns %v, want an error that names its master", err)
	}

	table, nodes := node.NewTable("a", "b"), map[string]*member{"a": a, "b": b}
	request := node.PullRequest{Group: group, Topic: topic, Offset: node.Committed}
	var received int64
	pull := func() int64 {
		var batch getmessage.Batch
		defer batch.Release()
		result, err := table.PullContext(t.Context(), request,
			func(ctx context.Context, address string) (node.PullResult, error) {
				return nodes[address].Pull(ctx, request, &batch)
			})
		must(t, err)
		for _, record := range batch.Records() {
			must(t, storetest.Check(&record, topic, 0, received))
			received++
		}
		request.Offset = result.NextOffset
		return received
	}
	must(t, a.Commit(topic, group, 0, pull()))
	waitfor.State(t, "the commit at the slave", func() (int64, bool) {
		offset, found, err := b.Offset(t.Context(), topic, group, 0)
		return offset, err == nil && found && offset == received
	})

	elected := node.State{Role: node.Master, Epoch: a.Status().Epoch + 1, Master: b.Status().Self}
	must(t, a.Close())
	waitfor.State(t, "the last event", func() (*node.State, bool) {
		last := reported.Load()
		return last, last != nil && *last == elected
	})
	must(t, b.SetAcks(t.Context(), 0)) // the number of the group has outlasted a
	b.fill(40, 50)
	waitfor.Equal(t, "the messages of the consumer", 50, pull)
}
