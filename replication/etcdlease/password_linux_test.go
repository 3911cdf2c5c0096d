package etcdlease_test

import (
	"context"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/allocs"
	"github.com/warmlog/warmlog/internal/testing/etcdtest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/replication/etcdlease"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

func TestWrongPasswordFailsOpen(t *testing.T) {
	t.Parallel()
	s := etcdtest.Start(t)
	s.EnableAuth()
	o := withPassword(etcdlease.Options{Endpoints: []string{s.Address}, Cluster: "test", TTL: time.Hour})
	o.Password = "wrong"
	_, err := etcdlease.Open(o)
	want(t, "Open", err, rpctypes.ErrAuthFailed)
}

func TestExpiredTokenIsReplaced(t *testing.T) {
	t.Parallel()
	s := etcdtest.Start(t, "--auth-token-ttl", "1")
	s.EnableAuth()
	a := newNodeWith(t, "a", withPassword(etcdlease.Options{Endpoints: []string{s.Address}, TTL: 24 * time.Hour}))
	term := a.lead()
	time.Sleep(2500 * time.Millisecond) // etcd looks for expired tokens once a second; a request would extend this one
	waitfor.Call(t, "a renewal", func(ctx context.Context) error {
		_, err := a.Renew(ctx, term)
		return err
	})
}

// The test counts allocations, because a busy machine does not add to them. They are those of the whole process, so it
// is not parallel.
func TestRenewDoesNotSpinWhileEtcdIsDown(t *testing.T) {
	s := etcdtest.Start(t)
	s.EnableAuth()
	a := newNodeWith(t, "a", withPassword(etcdlease.Options{Endpoints: []string{s.Address}}))
	term := a.lead()
	s.Stop()
	allocations := allocs.InProcess(t, func() {
		ctx, cancel := context.WithTimeout(t.Context(), 250*time.Millisecond)
		defer cancel()
		_, err := a.Renew(ctx, term)
		want(t, "renewal", err, context.DeadlineExceeded)
	}).Objects
	if t.Log(allocations, "allocations"); allocations > 10_000 {
		t.Error("Renew spins")
	}
}

// A restored etcd has lower revisions, the leases of the snapshot, and a log that is too short for earlier tokens.
func TestLeaseContinuesWithARestoredEtcd(t *testing.T) {
	t.Parallel()
	s := etcdtest.Start(t)
	s.EnableAuth()
	o := withPassword(etcdlease.Options{Endpoints: []string{s.Address}, TTL: time.Hour})
	a := newNodeWith(t, "a", o)
	saved := a.lead()
	snapshot := s.Snapshot()
	for range 50 {
		must(t, a.SetInSync(t.Context(), saved, []replication.Member{member("a"), member("b")}))
	}
	must(t, a.Release(t.Context(), saved))
	o.TTL = ttl
	b := newNodeWith(t, "b", o)
	later := b.lead()
	b.look()

	s.Restore(snapshot)
	b.await(func(c replication.Cluster) bool {
		return c.Epoch == saved.Epoch && c.Leader != nil && c.Leader.Name == "a"
	})
	_, err := b.Renew(t.Context(), later)
	want(t, "renewal of a term after the snapshot", err, replication.ErrLeaseLost)
	want(t, "new set", b.SetInSync(t.Context(), later, []replication.Member{b.Member}), replication.ErrLeaseLost)
	s.Control("del", "--prefix", "/warmlog/test/")
	b.await(noLeader)
	next, err := b.Acquire(t.Context(),
		replication.Candidate{Member: b.Member, Epoch: later.Epoch, Revision: b.seen.Revision, Replace: true})
	must(t, err)
	if next.Epoch <= later.Epoch {
		t.Errorf("epoch %d after %d", next.Epoch, later.Epoch)
	}
}
