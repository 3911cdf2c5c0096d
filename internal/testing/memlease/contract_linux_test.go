package memlease_test

import (
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/etcdtest"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/replication/etcdlease"
)

func TestEtcdKeepsContract(t *testing.T) {
	etcd := etcdtest.Start(t)
	for name, rule := range contract {
		t.Run(name, func(t *testing.T) {
			open := func(ttl time.Duration) replication.Lease {
				l, err := etcdlease.Open(etcdlease.Options{Endpoints: []string{etcd.Address}, Cluster: name, TTL: ttl})
				want(t, "Open", err, nil)
				t.Cleanup(func() { _ = l.Close() })
				return l
			}
			service{open: open, stop: etcd.Stop, restart: etcd.Restart, wipe: etcd.Wipe}.check(t, rule)
		})
	}
}
