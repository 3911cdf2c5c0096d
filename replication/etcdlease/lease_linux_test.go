package etcdlease_test

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/etcdtest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/tempdir"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/replication/etcdlease"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/goleak"
	"go.uber.org/zap"
)

// The tests of this package cover what is special to etcd. internal/testing/memlease tests the contract of the lease.

func TestMain(m *testing.M) {
	if address := os.Getenv(pausedLeader); address != "" {
		leadUntilStopped(address)
		return
	}
	tempdir.InMemory()
	goleak.VerifyTestMain(m)
}

// ttl is that of leases whose end a test waits for. Other leases outlast their test.
const ttl = 5 * time.Second

func member(name string) replication.Member {
	return replication.Member{ID: "store-" + name, Name: name, Address: name + ":10912"}
}

// node is a node of the cluster "test" with its connection to etcd.
type node struct {
	*etcdlease.Lease
	t *testing.T
	replication.Member
	seen replication.Cluster
}

func newNode(t *testing.T, name, etcd string) *node {
	t.Helper()
	return newNodeWith(t, name, etcdlease.Options{Endpoints: []string{etcd}})
}

func newExpiringNode(t *testing.T, name, etcd string) *node {
	t.Helper()
	return newNodeWith(t, name, etcdlease.Options{Endpoints: []string{etcd}, TTL: ttl})
}

func newNodeWith(t *testing.T, name string, o etcdlease.Options) *node {
	t.Helper()
	o.Cluster, o.TTL = "test", cmp.Or(o.TTL, time.Minute)
	l, err := etcdlease.Open(o)
	must(t, err)
	t.Cleanup(func() { l.Close() })
	return &node{Lease: l, t: t, Member: member(name)}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// look reads the present state.
func (n *node) look() replication.Cluster {
	n.t.Helper()
	c, err := n.Watch(context.Background(), 0)
	must(n.t, err)
	n.seen = c
	return c
}

// await waits until the state fulfills a condition.
func (n *node) await(condition func(replication.Cluster) bool) {
	n.t.Helper()
	waitfor.Call(n.t, "a state of the cluster", func(ctx context.Context) error {
		for after := int64(0); ctx.Err() == nil; after = n.seen.Revision {
			c, err := n.Watch(ctx, after)
			if err != nil {
				n.t.Log(err) // etcd is stopped or paused
				continue
			}
			if n.seen = c; condition(c) {
				return nil
			}
		}
		return fmt.Errorf("%+v", n.seen)
	})
}

func noLeader(c replication.Cluster) bool { return c.Leader == nil }

// acquire tries to lead after the state that the node has seen last.
func (n *node) acquire(epoch int64) (replication.Term, error) {
	return n.Acquire(context.Background(), replication.Candidate{Member: n.Member, Epoch: epoch, Revision: n.seen.Revision})
}

// lead makes the node the first leader, or the only node of the in-sync set.
func (n *node) lead() replication.Term {
	n.t.Helper()
	n.look()
	t, err := n.Acquire(context.Background(), replication.Candidate{Member: n.Member, Revision: n.seen.Revision, Replace: true})
	must(n.t, err)
	return t
}

// want fails the test unless an error is the expected one.
func want(t *testing.T, what string, err, expected error) {
	t.Helper()
	if !errors.Is(err, expected) {
		t.Errorf("%s: error %v, want %v", what, err, expected)
	}
}

func TestLeaderKeepsItsTermInAShortPartition(t *testing.T) {
	t.Parallel()
	for name, blocked := range map[string][2]bool{"no requests": {true, false}, "no answers": {false, true}, "neither": {true, true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := etcdtest.Start(t)
			n := newNetwork(t, s.Address, nil)
			a := newNode(t, "a", n.address)
			term := a.lead()
			n.block(blocked[0], blocked[1])
			ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
			defer cancel()
			same, err := a.Renew(ctx, term)
			if want(t, "renewal", err, context.DeadlineExceeded); same != term {
				t.Errorf("a renewal without an answer changed the term from %v to %v", term, same)
			}
			n.block(false, false)
			renewed, err := a.Renew(context.Background(), term)
			must(t, err)
			if !renewed.Until.After(term.Until) {
				t.Error("the term was not extended")
			}
		})
	}
}

func TestLeaderLosesItsTermInALongPartition(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	for name, blocked := range map[string][2]bool{"no requests": {true, false}, "no answers": {false, true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := etcdtest.Start(t)
			n := newNetwork(t, s.Address, nil)
			a, b := newExpiringNode(t, "a", n.address), newNode(t, "b", s.Address)
			old := a.lead()
			must(t, a.SetInSync(context.Background(), old, []replication.Member{a.Member, b.Member}))
			n.block(blocked[0], blocked[1])
			for time.Now().Before(old.Until) {
				ctx, cancel := context.WithDeadline(context.Background(), old.Until)
				if _, err := a.Renew(ctx, old); err == nil {
					t.Error("the term was renewed without an answer")
				}
				cancel()
			}
			b.await(noLeader)
			term, err := b.acquire(0)
			must(t, err)
			n.block(false, false)
			_, err = a.Renew(context.Background(), old)
			want(t, "renewal of the old term", err, replication.ErrLeaseLost)
			if c := a.look(); c.Leader == nil || *c.Leader != b.Member || c.Epoch != term.Epoch {
				t.Errorf("the old leader sees %+v", c)
			}
		})
	}
}

// An etcd behind a proxy can be gone without an error on the connection.
func TestRenewalReplacesADeadConnection(t *testing.T) {
	t.Parallel()
	s := etcdtest.Start(t)
	n := newNetwork(t, s.Address, nil)
	a := newNodeWith(t, "a", etcdlease.Options{Endpoints: []string{n.address}, TTL: 2 * ttl})
	term := a.lead()
	n.killConnections()
	ctx, cancel := context.WithDeadline(context.Background(), term.Until)
	defer cancel()
	_, err := a.Renew(ctx, term)
	must(t, err)
}

func TestWatchSurvivesAPauseOfEtcd(t *testing.T) {
	t.Parallel()
	s := etcdtest.Start(t)
	a := newExpiringNode(t, "a", s.Address)
	a.lead()
	s.Pause()
	defer time.AfterFunc(ttl, s.Resume).Stop()
	a.await(noLeader) // the lease expires during the pause, or after it
}

// A watch that was interrupted asks for changes that etcd no longer has.
func TestWatchSurvivesACompaction(t *testing.T) {
	t.Parallel()
	s := etcdtest.Start(t)
	a := newNode(t, "a", s.Address)
	term := a.lead()
	n := newNetwork(t, s.Address, nil)
	b := newNode(t, "b", n.address)
	seen := b.look()
	result := make(chan replication.Cluster)
	go func() {
		c, err := b.Watch(context.Background(), seen.Revision)
		if err != nil {
			t.Error(err)
		}
		result <- c
	}()
	time.Sleep(100 * time.Millisecond) // the watch has probably begun
	n.block(true, true)
	must(t, a.SetInSync(context.Background(), term, []replication.Member{a.Member, b.Member}))
	etcd, err := clientv3.New(clientv3.Config{Endpoints: []string{s.Address}, Logger: zap.NewNop()})
	must(t, err)
	defer etcd.Close()
	now, err := etcd.Put(context.Background(), "other", "value")
	must(t, err)
	_, err = etcd.Compact(context.Background(), now.Header.Revision)
	must(t, err)
	n.closeConnections()
	n.block(false, false)
	if c := waitfor.Receive(t, "the change", result); len(c.InSync) != 2 {
		t.Errorf("the watch returned %+v", c)
	}
}

func TestLeaseUsesTLSAndAPassword(t *testing.T) {
	t.Parallel()
	s := etcdtest.Start(t)
	etcd, err := clientv3.New(clientv3.Config{Endpoints: []string{s.Address}, Logger: zap.NewNop()})
	must(t, err)
	defer etcd.Close()
	_, err = etcd.UserAdd(context.Background(), "root", "secret")
	must(t, err)
	_, err = etcd.UserGrantRole(context.Background(), "root", "root")
	must(t, err)
	_, err = etcd.AuthEnable(context.Background())
	must(t, err)
	web := httptest.NewTLSServer(nil) // has a certificate for 127.0.0.1
	defer web.Close()
	trusted := x509.NewCertPool()
	trusted.AddCert(web.Certificate())
	n := newNetwork(t, s.Address, &tls.Config{Certificates: web.TLS.Certificates, NextProtos: []string{"h2"}})

	a := newNodeWith(t, "a", etcdlease.Options{Endpoints: []string{n.address}, TLS: &tls.Config{RootCAs: trusted}, Username: "root", Password: "secret"})
	term := a.lead()
	// etcd restores tokens from the entries of its log that are not in its database yet. Defragment commits the
	// database.
	admin, err := clientv3.New(clientv3.Config{
		Endpoints: []string{s.Address},
		Username:  "root",
		Password:  "secret",
		Logger:    zap.NewNop(),
	})
	must(t, err)
	defer admin.Close()
	_, err = admin.Defragment(context.Background(), s.Address)
	must(t, err)
	s.Restart() // etcd forgets the token of the client
	_, err = a.Renew(context.Background(), term)
	must(t, err)
	if _, err := newExpiringNode(t, "b", s.Address).Watch(context.Background(), 0); err == nil || !strings.Contains(err.Error(), "user name is empty") {
		t.Errorf("without a password: error %v", err)
	}
}
