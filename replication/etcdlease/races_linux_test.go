package etcdlease

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/etcdtest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// overtakenKV runs a function between the first read and its return.
type overtakenKV struct {
	clientv3.KV
	done     atomic.Bool
	overtake func()
}

func (k *overtakenKV) Get(ctx context.Context, key string, o ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	r, err := k.KV.Get(ctx, key, o...)
	if !k.done.Swap(true) {
		k.overtake()
	}
	return r, err
}

func TestOlderReadDoesNotReplaceANewerOne(t *testing.T) {
	t.Parallel()
	l, _ := open(t)
	term := lead(t, l)
	var vacant replication.Cluster
	l.client.KV = &overtakenKV{KV: l.client.KV, overtake: func() {
		err := l.Release(t.Context(), term)
		must(t, err)
		vacant, err = l.Watch(t.Context(), 0)
		must(t, err)
	}}
	c, err := l.Watch(t.Context(), 0)
	must(t, err)
	if c.Leader != nil || c.Revision != vacant.Revision {
		t.Errorf("%+v follows %+v", c, vacant)
	}
	_, err = l.Acquire(t.Context(), replication.Candidate{Member: a, Revision: vacant.Revision})
	must(t, err)
}

func TestFailedAcquireLeavesNoLeader(t *testing.T) {
	t.Parallel()
	o := Options{Endpoints: []string{etcdtest.Start(t).Address}, Cluster: "test", TTL: 24 * time.Hour}
	l, err := Open(o)
	must(t, err)
	defer l.Close()
	c, err := l.Watch(t.Context(), 0)
	must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	l.client.KV = &faultyKV{l.client.KV, func(txn clientv3.Txn) (*clientv3.TxnResponse, error) {
		_, err := txn.Commit()
		cancel()
		return nil, errors.Join(errLost, err)
	}}
	_, err = l.Acquire(ctx, replication.Candidate{Member: a, Revision: c.Revision, Replace: true})
	if !errors.Is(err, errLost) {
		t.Fatal(err)
	}
	waitfor.State(t, "the epoch without its leader", func() (replication.Cluster, bool) {
		c, err := l.Watch(t.Context(), 0)
		return c, err == nil && c.Epoch == 1 && c.Leader == nil
	})
}

// With a slow etcd, the answer to the second copy of a request can be the first one.
func TestSetInSyncAcceptsTheAnswerToItsCopy(t *testing.T) {
	t.Parallel()
	l, kv := open(t)
	term := lead(t, l)
	requests := 0
	kv.commit = func(txn clientv3.Txn) (*clientv3.TxnResponse, error) {
		if requests++; requests > 1 {
			t.Fatal("the request is repeated")
		}
		_, err := txn.Commit()
		must(t, err)
		return txn.Commit()
	}
	must(t, l.SetInSync(t.Context(), term, []replication.Member{a, b}))
}

// ignorantLease answers its first renewal like a former leader of etcd that does not know the lease.
type ignorantLease struct {
	clientv3.Lease
	asked bool
}

func (l *ignorantLease) KeepAliveOnce(
	ctx context.Context, id clientv3.LeaseID,
) (*clientv3.LeaseKeepAliveResponse, error) {
	if !l.asked {
		l.asked = true
		id = 1
	}
	return l.Lease.KeepAliveOnce(ctx, id)
}

func TestOnlyTheMajorityEndsATerm(t *testing.T) {
	t.Parallel()
	l, _ := open(t)
	term := lead(t, l)
	l.client.Lease = &ignorantLease{Lease: l.client.Lease}
	renewed, err := l.Renew(t.Context(), term)
	must(t, err)
	if !renewed.Until.After(term.Until) {
		t.Errorf("the term ends at %v, before at %v", renewed.Until, term.Until)
	}
}
