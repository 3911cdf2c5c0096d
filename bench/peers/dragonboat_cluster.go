package main

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/client"
	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/logger"
	"github.com/lni/dragonboat/v4/plugin/tan"
	"github.com/lni/dragonboat/v4/statemachine"
)

const (
	dragonShard = 1
	// These give a heartbeat every 100 ms, and an election after a second without one.
	dragonTickMillis, dragonHeartbeatTicks, dragonElectionTicks = 100, 1, 10
)

// silenceDragonboat keeps the library from logging each step of a start. It has a global logger for each package.
var silenceDragonboat = sync.OnceFunc(func() {
	for _, name := range []string{"config", "dragonboat", "logdb", "raft", "raftpb", "rsm", "tan", "transport"} {
		logger.GetLogger(name).SetLevel(logger.CRITICAL)
	}
})

// dragonCluster is one shard of Dragonboat on its log store Tan, with a state machine that only counts.
type dragonCluster struct {
	ctx      context.Context // has a deadline, which the library demands
	hosts    []*dragonboat.NodeHost
	leader   *dragonboat.NodeHost
	session  *client.Session
	machines [replicas]dragonCounter
}

func openDragonCluster(ctx context.Context, p clusterPlace) (replicatedLog, error) {
	silenceDragonboat()
	c := &dragonCluster{ctx: ctx}
	if err := c.start(p); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	c.session = c.leader.GetNoOPSession(dragonShard)
	return c, nil
}

func (c *dragonCluster) start(p clusterPlace) (err error) {
	members := map[uint64]dragonboat.Target{}
	for i, address := range p.addresses {
		members[uint64(i+1)] = address
	}
	for i, dir := range p.dirs {
		host, err := dragonboat.NewNodeHost(config.NodeHostConfig{
			NodeHostDir: dir, RaftAddress: p.addresses[i], RTTMillisecond: dragonTickMillis,
			Expert: config.ExpertConfig{LogDBFactory: tan.Factory},
		})
		if err != nil {
			return err
		}
		c.hosts = append(c.hosts, host)
		machine := func(_, _ uint64) statemachine.IStateMachine { return &c.machines[i] }
		err = host.StartReplica(members, false, machine, config.Config{
			ShardID: dragonShard, ReplicaID: uint64(i + 1),
			HeartbeatRTT: dragonHeartbeatTicks, ElectionRTT: dragonElectionTicks,
		})
		if err != nil {
			return err
		}
	}
	c.leader, err = awaitLeader(c.ctx, c.hosts, func(host *dragonboat.NodeHost) bool {
		id, _, isKnown, err := host.GetLeaderID(dragonShard)
		return err == nil && isKnown && members[id] == host.RaftAddress()
	})
	return err
}

func (c *dragonCluster) append(record []byte) error {
	_, err := c.leader.SyncPropose(c.ctx, c.session, record)
	return err
}

func (c *dragonCluster) stored() (counts [replicas]int, err error) {
	for i := range counts {
		counts[i] = int(c.machines[i].applied.Load())
	}
	return counts, nil
}

func (c *dragonCluster) Close() error {
	for _, host := range c.hosts {
		host.Close()
	}
	return nil
}

// dragonCounter is a [statemachine.IStateMachine] without queries and snapshots.
type dragonCounter struct{ applied atomic.Int64 }

func (m *dragonCounter) Update(statemachine.Entry) (statemachine.Result, error) {
	m.applied.Add(1)
	return statemachine.Result{}, nil
}

func (*dragonCounter) Lookup(any) (any, error) { return nil, errors.ErrUnsupported }

func (*dragonCounter) SaveSnapshot(io.Writer, statemachine.ISnapshotFileCollection, <-chan struct{}) error {
	return errors.ErrUnsupported
}

func (*dragonCounter) RecoverFromSnapshot(io.Reader, []statemachine.SnapshotFile, <-chan struct{}) error {
	return errors.ErrUnsupported
}

func (*dragonCounter) Close() error { return nil }
