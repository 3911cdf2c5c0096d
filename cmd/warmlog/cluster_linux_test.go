package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/etcdtest"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/replication/etcdlease"
)

func TestClusterShowsLeaderAndInSyncSet(t *testing.T) {
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	etcd := etcdtest.Start(t).Address
	args := []string{"cluster", "--lease", "etcd://" + etcd}
	if _, errOut, code := tool(t, args...); code != exitFailed || !strings.Contains(errOut, "DefaultCluster/broker-a has never had a leader") {
		t.Errorf("a new cluster: exit %d, %s", code, errOut)
	}

	l, err := etcdlease.Open(etcdlease.Options{Endpoints: []string{etcd}, Cluster: "DefaultCluster/broker-a", TTL: time.Hour})
	must(err)
	defer l.Close()
	c, err := l.Watch(context.Background(), 0)
	must(err)
	a, b := replication.Member{ID: "1f", Name: "a", Address: "10.0.0.1:10912"}, replication.Member{ID: "2e", Name: "b", Address: "10.0.0.2:10912"}
	term, err := l.Acquire(context.Background(), replication.Candidate{Member: a, Epoch: 6, Revision: c.Revision, Replace: true})
	must(err)
	must(l.SetInSync(context.Background(), term, []replication.Member{a, b}))
	const text = `cluster  DefaultCluster/broker-a
leader   a at 10.0.0.1:10912
epoch    7

in sync  address         store
a        10.0.0.1:10912  1f
b        10.0.0.2:10912  2e
`
	if out := good(t, args...); out != text {
		t.Errorf("text:\n%s", out)
	}
	const line = `{"cluster":"DefaultCluster/broker-a","epoch":7,"leader":{"id":"1f","name":"a","address":"10.0.0.1:10912"},` +
		`"inSync":[{"id":"1f","name":"a","address":"10.0.0.1:10912"},{"id":"2e","name":"b","address":"10.0.0.2:10912"}]}` + "\n"
	if out := good(t, append(args, "--json")...); out != line {
		t.Errorf("JSON: %s", out)
	}

	must(l.Release(context.Background(), term))
	if out := good(t, args...); !strings.Contains(out, "leader   none") {
		t.Errorf("without a leader:\n%s", out)
	}

	login := filepath.Join(t.TempDir(), "login")
	must(os.WriteFile(login, []byte("root\n"), 0o600))
	if _, errOut, code := tool(t, append(args, "--lease-user-file", login)...); code != exitFailed || !strings.Contains(errOut, "does not contain USER:PASSWORD") {
		t.Errorf("a bad user file: exit %d, %s", code, errOut)
	}
}
