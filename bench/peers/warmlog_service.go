package main

import (
	"context"
	"slices"

	warmcluster "github.com/warmlog/warmlog/cluster"
	"github.com/warmlog/warmlog/replication"
)

const (
	// secret is what a cluster on a network needs. It also makes the nodes encrypt their connections.
	secret = "the secret of this benchmark"
	// fullLoadBytes limits a log under full load, which would otherwise fill the disk within minutes. It is the
	// smallest limit that leaves the segments their default size.
	fullLoadBytes = 4 << 30
)

// warmlogService is a node of package cluster, with a secret and otherwise default options.
type warmlogService struct {
	warmlogNode
	address string
}

func openWarmlogService(ctx context.Context, p replicaPlace) (service, error) {
	return joinWarmlog(ctx, p)
}

func joinWarmlog(ctx context.Context, p replicaPlace) (warmlogService, error) {
	self := p.Addresses[p.Index]
	o := warmcluster.Options{Self: self, Peers: p.Addresses}
	if p.Subject != clearTextName {
		o.Secret = []byte(secret)
	}
	if p.FullLoad {
		o.Node.Store.Retention.MaxBytes = fullLoadBytes
	}
	n, err := warmcluster.Open(ctx, p.Dir, o)
	return warmlogService{warmlogNode{n}, self}, err
}

func openHandWiredService(ctx context.Context, p replicaPlace) (service, error) {
	return openWarmlogNode(ctx, p)
}

func (s warmlogService) coordinates(context.Context) bool {
	isOwnLeader := func(v replication.Voter) bool { return v.Leads && v.Address == s.address }
	return slices.ContainsFunc(s.node.Replication().Voters(), isOwnLeader)
}

func (s warmlogService) whole(ctx context.Context) bool {
	status := s.node.Replication().Status()
	return len(status.InSync) == replicas && status.Acks > 0 && s.node.Readiness(ctx) == nil
}

// read also works at a slave, because it first waits for the records that any node has acknowledged.
func (s warmlogService) read(ctx context.Context, visit func([]byte)) error {
	if err := s.node.Sync(ctx); err != nil {
		return err
	}
	return s.warmlogNode.read(ctx, visit)
}

func (s warmlogService) stop() error { return s.node.Close() }
