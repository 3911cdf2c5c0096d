package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"
)

const (
	raftBatch       = 1024 // entries in one request and one sync; the most that the library accepts
	raftCache       = 4096 // newest entries, which the leader sends without reading its log
	raftConnections = 3
	raftIOLimit     = 10 * time.Second
)

// raftCluster is hashicorp/raft on raft-wal, with a state machine that only counts.
type raftCluster struct {
	nodes    []*raft.Raft
	leader   *raft.Raft
	machines [replicas]raftCounter
	parts    []io.Closer // the logs, their metadata, and the transports
}

func openRaftCluster(ctx context.Context, p clusterPlace) (replicatedLog, error) {
	c := new(raftCluster)
	if err := c.start(ctx, p); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func (c *raftCluster) start(ctx context.Context, p clusterPlace) (err error) {
	var members raft.Configuration
	for i, address := range p.addresses {
		if err := c.startNode(p.replica(i)); err != nil {
			return err
		}
		member := raft.Server{ID: raft.ServerID(address), Address: raft.ServerAddress(address)}
		members.Servers = append(members.Servers, member)
	}
	if err := c.nodes[0].BootstrapCluster(members).Error(); err != nil {
		return err
	}
	c.leader, err = awaitLeader(ctx, c.nodes, func(n *raft.Raft) bool { return n.State() == raft.Leader })
	return err
}

func (c *raftCluster) startNode(p replicaPlace) error {
	address := p.Addresses[p.Index]
	config := raft.DefaultConfig()
	config.LocalID, config.LogOutput, config.LogLevel = raft.ServerID(address), io.Discard, "off"
	config.MaxAppendEntries, config.BatchApplyCh = raftBatch, true
	config.SnapshotInterval = 2 * clusterLimit // the other subjects keep their whole log, too
	// The log does not close its metadata, and an open file would keep the volume mounted.
	metadata := new(metadb.BoltMetaDB)
	c.parts = append(c.parts, metadata)
	entries, err := wal.Open(p.Dir, wal.WithMetaStore(metadata))
	if err != nil {
		return err
	}
	c.parts = append(c.parts, entries)
	cached, err := raft.NewLogCache(raftCache, entries)
	if err != nil {
		return err
	}
	transport, err := raft.NewTCPTransport(address, nil, raftConnections, raftIOLimit, io.Discard)
	if err != nil {
		return err
	}
	c.parts = append(c.parts, transport)
	n, err := raft.NewRaft(config, &c.machines[p.Index], cached, entries, raft.NewDiscardSnapshotStore(), transport)
	if err != nil {
		return err
	}
	c.nodes = append(c.nodes, n)
	return nil
}

// append copies the record, because the leader keeps it for the slower follower.
func (c *raftCluster) append(record []byte) error {
	return c.leader.Apply(bytes.Clone(record), 0).Error()
}

func (c *raftCluster) stored() (counts [replicas]int, err error) {
	for i := range counts {
		counts[i] = int(c.machines[i].applied.Load())
	}
	return counts, nil
}

func (c *raftCluster) Close() (err error) {
	for _, n := range c.nodes {
		err = errors.Join(err, n.Shutdown().Error())
	}
	for _, part := range slices.Backward(c.parts) {
		err = errors.Join(err, part.Close())
	}
	return err
}

// raftCounter is a [raft.FSM] without snapshots.
type raftCounter struct{ applied atomic.Int64 }

func (m *raftCounter) Apply(*raft.Log) any {
	m.applied.Add(1)
	return nil
}

func (*raftCounter) Snapshot() (raft.FSMSnapshot, error) { return nil, errors.ErrUnsupported }
func (*raftCounter) Restore(io.ReadCloser) error         { return errors.ErrUnsupported }
