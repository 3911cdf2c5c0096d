package bench

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/etcdtest"
	"github.com/warmlog/warmlog/internal/testing/memlease"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/replication/etcdlease"
	"github.com/warmlog/warmlog/replication/raftlease"
)

// A leaseService starts what elects the master. It returns a lease with default options for each of the directories
// of the nodes, and a function to call after the nodes are closed.
type leaseService func(b *testing.B, dirs []string) (leases []replication.Lease, stop func())

func leaseInMemory(_ *testing.B, dirs []string) (leases []replication.Lease, stop func()) {
	server := memlease.NewServer()
	for range dirs {
		leases = append(leases, server.Client(10*time.Second))
	}
	return leases, func() {}
}

// leaseInEtcd starts an etcd with one member in a process of its own.
func leaseInEtcd(b *testing.B, dirs []string) (leases []replication.Lease, stop func()) {
	etcd := etcdtest.Start(b)
	for range dirs {
		l, err := etcdlease.Open(etcdlease.Options{Endpoints: []string{etcd.Address}, Cluster: "default"})
		check(b, err)
		leases = append(leases, l)
	}
	return leases, func() {
		for _, l := range leases {
			check(b, l.(*etcdlease.Lease).Close())
		}
		etcd.Stop()
	}
}

// leaseOfVoters starts a voter for each node, on the disk of its store.
func leaseOfVoters(b *testing.B, dirs []string) (leases []replication.Lease, stop func()) {
	var voters []string
	for range dirs {
		voters = append(voters, testport.Address(b))
	}
	for i, dir := range dirs {
		l, err := raftlease.Open(raftlease.Options{
			Voters: voters, Listen: voters[i], Dir: filepath.Join(dir, "voter"), Logger: warnings(b, dir),
		})
		check(b, err)
		leases = append(leases, l)
	}
	return leases, func() {
		for _, l := range leases {
			check(b, l.(*raftlease.Lease).Close())
		}
	}
}
