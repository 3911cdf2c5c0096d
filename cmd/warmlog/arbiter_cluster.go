package main

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/node/clustername"
	"github.com/warmlog/warmlog/replication/raftlease"
)

// clusterSearch is the time between two attempts of a new arbiter to learn the name of its cluster.
const clusterSearch = 500 * time.Millisecond

// arbiterVoter is the voter of an arbiter. Without --cluster it restarts under the default name that the other voters
// have, until it belongs to a group. It has one name at a time, and its directory then refuses the other one.
type arbiterVoter struct {
	flags   *leaseFlags
	user    leaseUser
	isFinal bool // user.cluster stays as it is
	lease   atomic.Pointer[raftlease.Lease]
}

func (v *arbiterVoter) readiness(ctx context.Context) error { return v.lease.Load().Readiness(ctx) }

// start starts the voter under its present name.
func (v *arbiterVoter) start(ctx context.Context) error {
	open := func() (*raftlease.Lease, error) { return v.flags.openVoters(v.user) }
	lease, err := whenResolved(ctx, v.user.logger, open)
	if err == nil {
		v.lease.Store(lease)
	}
	return err
}

// open starts the voter, under the other default name if its directory demands that.
func (v *arbiterVoter) open(ctx context.Context) error {
	err := v.start(ctx)
	if err == nil || v.isFinal || errors.Is(err, errStopped) {
		return err
	}
	first := err
	if v.user.cluster == defaultCluster {
		v.user.cluster = clustername.Embedded
	} else {
		v.user.cluster = defaultCluster
	}
	err = v.start(ctx)
	if err != nil && err.Error() != first.Error() {
		return errors.Join(first, err)
	}
	return err
}

// adoptCluster gives the voter the name of the others. After an error the voter is closed.
func (v *arbiterVoter) adoptCluster(ctx context.Context) error {
	if v.isFinal {
		return nil
	}
	var name string
	name, v.isFinal = v.lease.Load().FindCluster(ctx)
	if name == v.user.cluster || ctx.Err() != nil {
		return nil
	}
	v.user.logger.Info("the arbiter takes the cluster of the other voters", "cluster", name)
	if err := v.lease.Load().Close(); err != nil {
		return err
	}
	v.user.cluster = name
	return v.open(ctx)
}

// run logs the faults of the voters and looks for their name, until ctx ends. After an error the voter is closed.
func (v *arbiterVoter) run(ctx context.Context) error {
	for {
		lease := v.lease.Load()
		watching, stop := context.WithCancel(ctx)
		var watch sync.WaitGroup
		watch.Go(func() { logFaults(watching, lease.Fault, v.user.logger) })
		var err error
		for err == nil && v.lease.Load() == lease && wake.Pause(ctx, clusterSearch) {
			err = v.adoptCluster(ctx)
		}
		stop()
		watch.Wait()
		if err != nil || ctx.Err() != nil {
			return err
		}
	}
}
