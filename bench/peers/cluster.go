package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	replicas     = 3
	manyWriters  = 64
	fillWriters  = 512
	workers      = 8
	groupName    = "bench"
	clusterLimit = 5 * time.Minute // for one round of a subject
)

// A replicatedLog has three replicas in this process. Its calls end with the context of its opening.
type replicatedLog interface {
	// append returns when two replicas have synced the record. Calls may be concurrent.
	append(record []byte) error
	// stored returns the number of records of each replica.
	stored() ([replicas]int, error)
	Close() error
}

// A cluster is a replicated log that also serves consumers.
type cluster interface {
	replicatedLog
	// consumer creates a group with one offset, which survives a fail-over. Its function delivers the first n records.
	consumer() (func(n int, visit func([]byte)) error, error)
	// workQueue creates a group whose workers share the records as jobs.
	workQueue() (workQueue, error)
}

// clusterPlace is where the replicas of a log run.
type clusterPlace struct {
	dirs      [replicas]string
	addresses []string      // at which the replicas elect their leader
	delay     time.Duration // of a round trip between two replicas; only warmlog has one
}

func (p clusterPlace) replica(index int) replicaPlace {
	return replicaPlace{Dir: p.dirs[index], Index: index, Addresses: p.addresses, delay: p.delay}
}

// An opener starts the replicas of a log, and returns when it accepts appends.
type opener[L replicatedLog] func(context.Context, clusterPlace) (L, error)

// withLog opens a log on the disks, calls use, and closes the log.
func withLog[L replicatedLog](open opener[L], d disks, delay time.Duration, use func(context.Context, L) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), clusterLimit)
	defer cancel()
	addresses, err := reserveAddresses(ctx)
	if err != nil {
		return err
	}
	l, err := open(ctx, clusterPlace{d.dirs, addresses, delay})
	if err != nil {
		return err
	}
	return errors.Join(use(ctx, l), l.Close())
}

// awaitCopies waits until each replica has exactly a number of records.
func awaitCopies(ctx context.Context, l replicatedLog, records int) error {
	return retry(ctx, func() error {
		counts, err := l.stored()
		if err == nil && counts != [replicas]int{records, records, records} {
			return fmt.Errorf("the replicas have %v of %d records", counts, records)
		}
		return err
	})
}

// awaitLeader returns the first of the replicas that leads, as soon as one does.
func awaitLeader[R comparable](ctx context.Context, all []R, leads func(R) bool) (leader R, err error) {
	err = retry(ctx, func() error {
		i := slices.IndexFunc(all, leads)
		if i < 0 {
			return errors.New("no replica is the leader")
		}
		leader = all[i]
		return nil
	})
	return leader, err
}

// A workQueue repeats each job until a worker acknowledges it.
type workQueue interface {
	// worker returns the function of one goroutine. It takes one job, visits it and acknowledges it. Taking and
	// acknowledging each wait until two replicas have noted that.
	worker() (func(visit func([]byte)) error, error)
	unacknowledged() (int, error)
}

// clusterRun is one round at a new cluster.
type clusterRun struct {
	cluster
	ctx     context.Context
	records int
}

// replicated returns work that measures f with a number of records, at a new cluster.
func (b *bench) replicated(records int, f func(clusterRun) ([]float64, error)) work {
	return func(s subject) (times []float64, err error) {
		if s.openCluster == nil {
			return nil, nil
		}
		err = b.onLocalDisk(func(d disks) error {
			return withLog(s.openCluster, d, 0, func(ctx context.Context, c cluster) (err error) {
				times, err = f(clusterRun{c, ctx, records})
				return err
			})
		})
		return times, err
	}
}

// fill appends the records, and waits until each replica has them.
func (r clusterRun) fill() error {
	add := func(batch [][]byte) error { return r.append(batch[0]) }
	_, _, err := appends{size: tableSize, batch: 1, writers: fillWriters}.run(add, r.records, clusterLimit)
	if err != nil {
		return err
	}
	return awaitCopies(r.ctx, r, r.records)
}

// stream measures the time per record of a consumer that reads a resident log.
func (r clusterRun) stream() ([]float64, error) {
	if err := r.fill(); err != nil {
		return nil, err
	}
	deliver, err := r.consumer()
	if err != nil {
		return nil, err
	}
	t := newTally(r.records, tableSize)
	start := time.Now()
	if err := deliver(r.records, t.visit); err != nil {
		return nil, err
	}
	return per(time.Since(start), r.records), t.complete()
}

// jobs measures the time per job of workers that empty a work queue. They take as many jobs as there are, so a job
// that is delivered twice leaves another one missing.
func (r clusterRun) jobs() ([]float64, error) {
	if err := r.fill(); err != nil {
		return nil, err
	}
	queue, err := r.workQueue()
	if err != nil {
		return nil, err
	}
	var steps [workers]func(func([]byte)) error
	for w := range steps {
		if steps[w], err = queue.worker(); err != nil {
			return nil, err
		}
	}
	var (
		taken   atomic.Int64
		running sync.WaitGroup
		errs    [workers]error
	)
	t := newTally(r.records, tableSize)
	start := time.Now()
	for w, step := range steps {
		running.Go(func() {
			for errs[w] == nil && taken.Add(1) <= int64(r.records) {
				errs[w] = step(t.visit)
			}
		})
	}
	running.Wait()
	elapsed := time.Since(start)
	left, err := queue.unacknowledged()
	if left > 0 {
		err = fmt.Errorf("%d of %d jobs are not acknowledged", left, r.records)
	}
	return per(elapsed, r.records), errors.Join(errors.Join(errs[:]...), t.complete(), err)
}

// retry calls try until it succeeds. If the context ends first, it returns the last error.
func retry(ctx context.Context, try func() error) error {
	for {
		err := try()
		if err == nil || ctx.Err() != nil {
			return err
		}
		time.Sleep(10 * time.Millisecond)
	}
}
