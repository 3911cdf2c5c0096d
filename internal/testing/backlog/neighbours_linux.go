package backlog

import (
	"context"
	"flag"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

const segmentBytes = 1 << 30 // by default

var phaseFlag = flag.Duration("backlog.phase", 0, "length of a measurement on a volume; 0: the default, 20ms if -short")

// Phase returns the length of one measurement on a volume, unless a flag replaces it.
func Phase(length time.Duration) time.Duration {
	switch {
	case *phaseFlag > 0:
		return *phaseFlag
	case testing.Short():
		return 20 * time.Millisecond
	}
	return length
}

// NeighboursRuns is the default number of runs of [Neighbours.Measure]. A run takes a minute.
const NeighboursRuns = 1

// Neighbours are producers and a backlog that share the budget of a [disktest.Volume].
type Neighbours struct {
	Load // with a Rate of 0 there are no producers
	Disk disktest.Limits
	// InLastSegment is set if the backlog lies in the segment that is being written, which allows no direct reads.
	InLastSegment bool
}

// BasicNeighbours are producers that need 7 % of a basic cloud volume.
var BasicNeighbours = Neighbours{
	Load: Load{Shape: Shape{Queues: 8, Body: 4 << 10}, Rate: 2000},
	Disk: disktest.Limits{Requests: VolumeRequests, Bytes: VolumeBytes},
}

// phase returns the length of a phase. With [BasicNeighbours], each has several checkpoints and a sync of the index.
func (Neighbours) phase() time.Duration { return Phase(30 * time.Second) }

// warmUp is the time for which producers, and then a job, run before their phase begins.
func (n Neighbours) warmUp() time.Duration { return min(n.phase()/4, time.Second) }

// LogBytes returns the size of a log that the disk cannot read within a warm-up and a phase.
func (n Neighbours) LogBytes() int64 {
	bytes := int64(float64(n.Disk.Bytes) * (n.warmUp() + n.phase()).Seconds())
	if testing.Short() {
		return bytes
	}
	return (bytes/segmentBytes + 1) * segmentBytes
}

// LapBytes returns the size of a log for a [ReplayJob] at warmlog. Its reads leave no pages in the page cache, so a
// later lap needs the disk again.
func (n Neighbours) LapBytes() int64 {
	if n.InLastSegment { // the producers need the rest of the segment
		return min(n.LogBytes(), segmentBytes/4)
	}
	return min(n.LogBytes(), segmentBytes)
}

// Age sends as much as a store needs after its start to prepare the most space ahead of its log. The bursts of that
// work grow until then, so a later phase would be slower than an earlier one even without a job.
func (n Neighbours) Age(t testing.TB, broker Broker) {
	t.Helper()
	if testing.Short() || n.Rate == 0 {
		return
	}
	const messages, body = 32, 1 << 20
	producer := NewProducer(Shape{Queues: n.Queues, Body: body}, true, messages, 0)
	for range messages {
		storetest.Must(t, broker.Send(t.Context(), producer.Next()))
	}
}

// Job is work that reads old parts of a log.
type Job struct {
	// Dir is on the disk from which the job reads.
	Dir string
	// Run works until it is done or the context ends.
	Run func(context.Context) error
	// Bytes returns how much the job has received so far. If it is nil, the bytes count that the disk transfers in
	// addition to the writes of the producers.
	Bytes func() int64
}

// ReplayJob returns a job in which each reader has a goroutine. When all are at their End, they begin another lap.
func ReplayJob(broker Broker, dir string, readers []Reader) Job {
	var bytes atomic.Int64
	run := func(ctx context.Context) error {
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		for ctx.Err() == nil {
			var running sync.WaitGroup
			for _, r := range readers {
				running.Go(func() {
					if err := r.consume(ctx, broker, &bytes); err != nil {
						cancel(err)
					}
				})
			}
			running.Wait()
		}
		return fmt.Errorf("replay: %w", context.Cause(ctx))
	}
	return Job{Dir: dir, Run: run, Bytes: bytes.Load}
}

// consume reads up to End, and adds the sizes of the records to bytes.
func (r Reader) consume(ctx context.Context, broker Broker, bytes *atomic.Int64) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	next := r.Offset
	err := broker.Consume(ctx, r.Group, r.QueueID, r.Offset, func(record *message.View) {
		bytes.Add(int64(len(record.Raw())))
		if next++; next >= r.End {
			cancel()
		}
	})
	if next >= r.End {
		return nil
	}
	return err
}

// Measure sends to a broker, first alone and then beside a job, for a phase each. The caller sets the disk's limits.
func (n Neighbours) Measure(t testing.TB, broker Broker, job Job) Figures {
	t.Helper()
	if n.Rate == 0 {
		return n.shares(job, flow{}, job.measure(t, n, func() {}))
	}
	tr := n.start(t, broker, 2*(n.warmUp()+n.phase())+time.Second)
	defer tr.stop(t)
	time.Sleep(n.warmUp())
	alone, flowSince := phase{from: tr.now()}, job.watch(t)
	time.Sleep(n.phase())
	alone.to = tr.now()
	before := flowSince()
	var marks []time.Duration
	f := n.shares(job, before, job.measure(t, n, func() { marks = append(marks, tr.now()) }))
	beside := phase{from: marks[0], to: marks[1]}

	for name, events := range map[string]timeline{"send": tr.acked, "deliver": tr.delivered} {
		with, without := n.latencies(events, beside), n.latencies(events, alone)
		f[name+"-p50-ms"], f[name+"-p50-alone-ms"] = perMille(with, 500), perMille(without, 500)
		f[name+"-p99-ms"], f[name+"-p99-alone-ms"] = P99(with), P99(without)
		f[name+"-p99.9-ms"], f[name+"-p99.9-alone-ms"] = perMille(with, 999), perMille(without, 999)
		f[name+"-x-alone"] = P99(with) / P99(without)
	}
	f["of-rate"] = n.achieved(tr.acked, beside)
	return f
}

// flow has the MB a second that the disk of a job has read and written, and that the job has received.
type flow struct{ read, written, received float64 }

// watch returns a function that returns the flow from now on.
func (j Job) watch(t testing.TB) (since func() flow) {
	t.Helper()
	totals := func() flow {
		read, written := disktest.Transferred(t, j.Dir)
		f := flow{read: float64(read), written: float64(written)}
		if j.Bytes != nil {
			f.received = float64(j.Bytes())
		}
		return f
	}
	began, first := time.Now(), totals()
	return func() flow {
		last, scale := totals(), 1e6*time.Since(began).Seconds()
		return flow{
			(last.read - first.read) / scale, (last.written - first.written) / scale,
			(last.received - first.received) / scale,
		}
	}
}

// measure runs a job for a warm-up and a phase, or until it is done. It calls mark at both ends of the phase.
func (j Job) measure(t testing.TB, n Neighbours, mark func()) flow {
	t.Helper()
	done, worker := make(chan struct{}), newCrew(t)
	defer worker.stop()
	worker.start(func(ctx context.Context) error {
		defer close(done)
		return j.Run(ctx)
	})
	time.Sleep(n.warmUp())
	mark()
	defer mark()
	flowSince := j.watch(t)
	select {
	case <-done:
	case <-time.After(n.phase()):
	}
	return flowSince()
}

// shares returns the figures of the disk, from its flows without and with a job.
func (n Neighbours) shares(job Job, alone, beside flow) Figures {
	backlog, writes := min(beside.received, beside.read), beside.written // a quick lap finds a part in the read-ahead
	if job.Bytes == nil {
		writes = min(writes, alone.written)
		backlog = beside.read + beside.written - writes
	}
	return Figures{
		"read-MB/s": beside.read, "written-MB/s": beside.written, "backlog-MB/s": backlog,
		"received-MB/s": beside.received,
		"of-left":       backlog / (float64(n.Disk.Bytes)/1e6 - writes),
	}
}

// P99 returns the 99th percentile of sorted times in ms, or 0 if there are none.
func P99(sorted []time.Duration) float64 { return perMille(sorted, 990) }

// perMille returns the time in ms that n of a thousand sorted times do not exceed, or 0 if there are none.
func perMille(sorted []time.Duration, n int) float64 {
	if len(sorted) == 0 {
		return 0
	}
	return sorted[len(sorted)*n/1000].Seconds() * 1e3
}
