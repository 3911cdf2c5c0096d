package memlease_test

import (
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/etcdtest"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/replication/etcdlease"
)

func TestEtcdKeepsContract(t *testing.T) {
	checkContract(t, func(t *testing.T) service {
		etcd := etcdtest.Start(t)
		open := func(ttl time.Duration) replication.Lease {
			l, err := etcdlease.Open(etcdlease.Options{Endpoints: []string{etcd.Address}, Cluster: "test", TTL: ttl})
			want(t, "Open", err, nil)
			t.Cleanup(func() { _ = l.Close() })
			return l
		}
		return service{open: open, stop: etcd.Stop, restart: etcd.Restart, wipe: etcd.Wipe}
	})
}
