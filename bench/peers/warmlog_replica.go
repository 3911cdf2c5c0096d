package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/replication/raftlease"
)

// warmlogReplica is a node with a voter of its own.
type warmlogReplica struct {
	node  *node.Node
	lease *raftlease.Lease
}

func openWarmlogReplica(ctx context.Context, p replicaPlace) (replica, error) {
	lease, err := raftlease.Open(raftlease.Options{
		Voters: p.addresses, Listen: p.addresses[p.index], Dir: filepath.Join(p.dir, "voter"),
	})
	if err != nil {
		return nil, err
	}
	n, err := node.Open(ctx, p.dir, node.Options{
		ClientAddress: fmt.Sprint("node", p.index),
		Replication:   replication.Options{Listen: loopback + ":0", Acks: 1, Lease: lease, Init: p.index == 0},
	})
	if err != nil {
		return nil, errors.Join(err, lease.Close())
	}
	return warmlogReplica{n, lease}, nil
}

func (r warmlogReplica) leads() bool { return r.node.Replication().Status().Accepts }

func (r warmlogReplica) whole(ctx context.Context) bool {
	c, err := r.lease.Watch(ctx, 0)
	return err == nil && len(c.InSync) == replicas
}

func (r warmlogReplica) append(ctx context.Context, record []byte) error {
	_, err := r.node.Append(ctx, &message.Message{Topic: topic, Body: record})
	return err
}

func (r warmlogReplica) stop() error {
	return errors.Join(r.node.HandOver(context.Background()), r.node.Close(), r.lease.Close())
}
