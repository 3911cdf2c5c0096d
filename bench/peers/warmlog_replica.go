package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/replication/raftlease"
)

// warmlogReplica is a node with default options, and with a voter of its own. It is wired by hand, so it forwards no
// call and repeats none, and its voter can run apart from it.
type warmlogReplica struct {
	warmlogNode
	voter   *raftlease.Lease
	address string           // of the voter
	lease   *raftlease.Lease // that the node uses
}

func openWarmlogReplica(ctx context.Context, p replicaPlace) (replica, error) {
	if p.Apart {
		return openWarmlogNode(ctx, p)
	}
	return joinWarmlog(ctx, p)
}

func openWarmlogNode(ctx context.Context, p replicaPlace) (_ *warmlogReplica, err error) {
	r := &warmlogReplica{address: p.Addresses[p.Index]}
	var network replication.Network
	if p.delay > 0 {
		network = distantNetwork{p.delay}
	}
	r.voter, err = raftlease.Open(raftlease.Options{
		Voters: p.Addresses, Listen: r.address, Dir: filepath.Join(p.Dir, "voter"), Network: network,
	})
	if err != nil {
		return nil, err
	}
	r.lease = r.voter
	if p.Apart {
		// The voter in the master's Lease would take the lead of the voters. As an arbiter, it belongs to no node.
		if r.lease, err = raftlease.Open(raftlease.Options{Voters: p.Addresses}); err != nil {
			return nil, errors.Join(err, r.voter.Close())
		}
	}
	o := node.Options{
		ClientAddress: fmt.Sprint("node", p.Index),
		Replication: replication.Options{
			Listen: loopback + ":0", Lease: r.lease, Init: p.Index == 0, Network: network,
		},
	}
	r.node, err = node.Open(ctx, p.Dir, o)
	if err != nil {
		return nil, errors.Join(err, r.lease.Close(), r.voter.Close())
	}
	return r, nil
}

func (r *warmlogReplica) coordinates(ctx context.Context) bool {
	voters, err := r.voter.Voters(ctx)
	isOwnLeader := func(v raftlease.Voter) bool { return v.Leads && v.Address == r.address }
	return err == nil && slices.ContainsFunc(voters, isOwnLeader)
}

func (r *warmlogReplica) whole(ctx context.Context) bool {
	voters, err := r.voter.Voters(ctx)
	if err != nil || slices.ContainsFunc(voters, func(v raftlease.Voter) bool { return !v.Votes || !v.Answers }) {
		return false
	}
	c, err := r.lease.Watch(ctx, 0)
	// By default, appends begin to wait for a slave only after the set has had three members.
	return err == nil && len(c.InSync) == replicas && r.node.Replication().Acks() > 0
}

func (r *warmlogReplica) stop() error {
	return errors.Join(r.node.HandOver(context.Background()), r.node.Close(), r.lease.Close(), r.voter.Close())
}
