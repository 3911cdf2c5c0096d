package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/warmlog/warmlog/bench/peers/internal/svg"
)

const (
	// warmUpShare is the part of -period for which a load runs before it is measured, as a divisor.
	warmUpShare = 5
	// maxRate limits the appends a second whose times a load can note. A faster subject only ends its period early.
	maxRate = 4_000_000
)

// durableSubjects acknowledge an append when two of three replicas have synced it. warmlog is the first.
var durableSubjects = []subject{
	{name: ownName, openLog: asLog(openWarmlogCluster)},
	{name: "Dragonboat", openLog: openDragonCluster},
	{name: "hashicorp/raft", openLog: openRaftCluster},
	{name: "JetStream", openLog: asLog(openJetCluster)},
	{name: floorName, openLog: openFloorCluster},
}

func asLog(open opener[cluster]) opener[replicatedLog] {
	return func(ctx context.Context, p clusterPlace) (replicatedLog, error) { return open(ctx, p) }
}

// A load is a number of writers, each of which appends a record as soon as its last one is acknowledged.
type load struct{ writers, size int }

var loads = []load{{1, tableSize}, {8, tableSize}, {64, tableSize}, {512, tableSize}, {2048, 100}}

func (l load) String() string {
	writers, size := svg.Thousands(float64(l.writers))+" writers", fmt.Sprint(l.size, " B")
	if l.writers == 1 {
		writers = "1 writer"
	}
	if l.size == tableSize {
		size = "1 KiB"
	}
	return writers + ", " + size
}

// A storage is a kind of disks for the replicas.
type storage struct {
	name string
	with func(use func(disks) error) error
}

// A sample has the figures of one load in one round. Its times are in ns.
type sample struct {
	load      load
	rate      float64 // appends a second
	p50, p99  float64
	processor float64 // of the writers and all replicas, for each append
}

// compareDurable prints the table of durable appends, and draws their picture.
func (b *bench) compareDurable(out io.Writer) error {
	if b.period <= 0 || b.delay < 0 {
		return errors.New("-period must be positive, and -delay must not be negative")
	}
	b.printDurableHead(out)
	var columns [][]race
	for _, s := range []storage{{"local disk", b.onLocalDisk}, {"cloud volumes", b.onVolumes}} {
		races, err := b.runRaces(s)
		if err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
		for _, r := range races {
			r.print(out)
		}
		columns = append(columns, races)
	}
	if !b.draws() || b.delay > 0 {
		return nil
	}
	if err := os.MkdirAll(b.plots, 0o755); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(b.plots, "durable.svg"), []byte(durableChart(columns)), 0o644)
}

// runRaces measures the selected loads on a storage. In each round, a subject gets one new cluster for all of them.
func (b *bench) runRaces(on storage) (races []race, err error) {
	for _, l := range loads {
		if r := (race{storage: on.name, load: l}); selects(b.rows, r.name()) {
			races = append(races, r)
		}
	}
	if len(races) == 0 {
		return nil, nil
	}
	competitors := durableSubjects
	if b.delay > 0 {
		competitors = competitors[:1]
	}
	all, err := alternate(b, competitors, func(s subject) (samples []sample, err error) {
		err = on.with(func(d disks) error {
			return withLog(s.openLog, d, b.delay, func(ctx context.Context, l replicatedLog) (err error) {
				samples, err = (&loadRun{replicatedLog: l}).measureAll(ctx, races, b.period)
				return err
			})
		})
		return samples, err
	})
	for i, samples := range all {
		for r := range races {
			races[r].add(competitors[i].name, samples)
		}
	}
	return races, err
}

// loadRun is one round at a new log.
type loadRun struct {
	replicatedLog
	records int // appended so far
}

func (r *loadRun) measureAll(ctx context.Context, races []race, period time.Duration) (samples []sample, err error) {
	for _, race := range races {
		if _, err := r.measure(race.load, period/warmUpShare); err != nil {
			return nil, fmt.Errorf("%s: %w", race.load, err)
		}
		s, err := r.measure(race.load, period)
		if err == nil {
			// The next load must not compete with a replica that catches up.
			err = awaitCopies(ctx, r, r.records)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", race.load, err)
		}
		samples = append(samples, s)
	}
	return samples, nil
}

// measure runs a load for a period. Each writer then waits for its last append, and that time counts.
func (r *loadRun) measure(l load, period time.Duration) (sample, error) {
	times := make([]float64, 1+l.writers+int(maxRate*period.Seconds())) // by the number of the record
	add := func(batch [][]byte) error {
		start := time.Now()
		err := r.append(batch[0])
		times[number(batch[0])] = float64(time.Since(start))
		return err
	}
	before, err := processorTime()
	if err != nil {
		return sample{}, err
	}
	n, elapsed, err := appends{size: l.size, batch: 1, writers: l.writers}.run(add, len(times), period)
	if err != nil {
		return sample{}, err
	}
	after, err := processorTime()
	r.records += n
	times = times[1:n] // the first record is not timed
	return sample{
		load: l, rate: float64(len(times)) / elapsed.Seconds(), processor: float64(after-before) / float64(n),
		p50: quantile(times, 0.5), p99: quantile(times, 0.99),
	}, err
}

// processorTime returns the time that this process has used, in user space and in the kernel.
func processorTime() (time.Duration, error) {
	var u syscall.Rusage
	err := syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano()), os.NewSyscallError("getrusage", err)
}
