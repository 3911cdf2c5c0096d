package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	warmgroup "github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/schedule"
)

// warmlogCluster is three nodes with default options, which elect their master. The records are in one queue.
type warmlogCluster struct {
	ctx       context.Context
	replicas  []*warmlogReplica
	master    *warmlogReplica
	scheduler *schedule.Scheduler
}

func openWarmlogCluster(ctx context.Context, p clusterPlace) (cluster, error) {
	c := &warmlogCluster{ctx: ctx}
	if err := c.start(p); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func (c *warmlogCluster) start(p clusterPlace) (err error) {
	for i := range replicas {
		r, err := openWarmlogNode(c.ctx, p.replica(i))
		if err != nil {
			return err
		}
		c.replicas = append(c.replicas, r)
	}
	c.master, err = awaitLeader(c.ctx, c.replicas, func(r *warmlogReplica) bool { return r.leads() && r.whole(c.ctx) })
	return err
}

func (c *warmlogCluster) append(record []byte) error { return c.master.append(c.ctx, record) }

func (c *warmlogCluster) stored() (counts [replicas]int, err error) {
	for i, r := range c.replicas {
		if counts[i], err = r.count(c.ctx); err != nil {
			return counts, err
		}
	}
	return counts, nil
}

func (c *warmlogCluster) consumer() (func(int, func([]byte)) error, error) {
	return func(n int, visit func([]byte)) error {
		ctx, cancel := context.WithCancel(c.ctx)
		defer cancel()
		o := node.ConsumeOptions{Topic: topic, Group: groupName}
		err := c.master.node.Consume(ctx, o, func(records []message.View) error {
			for i := range records {
				visit(records[i].Body())
			}
			if n -= len(records); n <= 0 {
				cancel()
			}
			return nil
		})
		if n == 0 && errors.Is(err, context.Canceled) {
			return nil
		}
		return fmt.Errorf("%d records are left: %w", n, err)
	}, nil
}

func (c *warmlogCluster) workQueue() (_ workQueue, err error) {
	if c.scheduler, err = schedule.Open(c.master.node.Store(), schedule.Options{}); err != nil {
		return nil, err
	}
	g, err := warmgroup.Open(c.scheduler, groupName, warmgroup.Options{Topics: []string{topic}})
	return warmlogQueue{c.ctx, g}, err
}

func (c *warmlogCluster) Close() (err error) {
	if c.scheduler != nil {
		err = c.scheduler.Close()
	}
	// A node needs a majority of the voters while it closes.
	for _, r := range slices.Backward(c.replicas) {
		err = errors.Join(err, r.node.Close())
	}
	for _, r := range c.replicas {
		err = errors.Join(err, r.voter.Close())
	}
	return err
}

type warmlogQueue struct {
	ctx   context.Context
	group *warmgroup.Group
}

func (q warmlogQueue) worker() (func(func([]byte)) error, error) {
	var batch warmgroup.Batch
	return func(visit func([]byte)) error {
		if err := q.group.Pull(q.ctx, 1, &batch); err != nil {
			return err
		}
		defer batch.Release()
		visit(batch.Records()[0].Body())
		return q.group.Ack(q.ctx, batch.Leases...)
	}, nil
}

func (q warmlogQueue) unacknowledged() (int, error) {
	lags, err := q.group.Lags(q.ctx)
	count := 0
	for _, lag := range lags {
		count += int(lag.Messages())
	}
	return count, err
}
