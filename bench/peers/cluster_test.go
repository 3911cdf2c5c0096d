package main

import (
	"context"
	"strings"
	"testing"
)

// lazyCluster is a cluster that skips a part of the work.
type lazyCluster struct {
	cluster
	dropsRecord, lacksReplica, skipsJobs bool

	cancel context.CancelFunc // ends the wait for a replica
}

func (c lazyCluster) append(record []byte) error {
	if c.dropsRecord && number(record) == 1 {
		record = newRecords(1, len(record))[0]
	}
	return c.cluster.append(record)
}

func (c lazyCluster) stored() ([replicas]int, error) {
	counts, err := c.cluster.stored()
	if c.lacksReplica {
		c.cancel()
		return [replicas]int{counts[0], counts[0], 0}, nil
	}
	return counts, err
}

func (c lazyCluster) workQueue() (workQueue, error) {
	queue, err := c.cluster.workQueue()
	if c.skipsJobs {
		queue = idleQueue{queue}
	}
	return queue, err
}

// idleQueue has workers that do nothing.
type idleQueue struct{ workQueue }

func (idleQueue) worker() (func(func([]byte)) error, error) {
	return func(func([]byte)) error { return nil }, nil
}

func TestSkippedWorkOfClusterIsDetected(t *testing.T) {
	for _, test := range []struct {
		lazy lazyCluster
		work func(clusterRun) ([]float64, error)
		want string
	}{
		{lazyCluster{lacksReplica: true}, clusterRun.stream, "the replicas have"},
		{lazyCluster{dropsRecord: true}, clusterRun.stream, "record 1 is missing"},
		{lazyCluster{dropsRecord: true}, clusterRun.jobs, "record 1 is missing"},
		{lazyCluster{skipsJobs: true}, clusterRun.jobs, "100 of 100 jobs are not acknowledged"},
	} {
		b := bench{dir: t.TempDir()}
		_, err := b.replicated(100, func(r clusterRun) ([]float64, error) {
			r.ctx, test.lazy.cancel = context.WithCancel(r.ctx)
			defer test.lazy.cancel()
			test.lazy.cluster = r.cluster
			r.cluster = test.lazy
			return test.work(r)
		})(subject{openCluster: openWarmlogCluster})
		if err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("got error %v, want %q", err, test.want)
		}
	}
}
