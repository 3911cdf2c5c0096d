package bench

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/testing/backlog"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/schedule"
)

// fetchRow is a way to read the backlog of a master.
type fetchRow struct {
	name        string
	lap         lap           // nil: consumers at the slave
	latency     time.Duration // in each direction
	noSlaveRead bool
}

// lap reads the backlog at a master as a new group, until it is cancelled. It passes each batch to count.
type lap func(ctx context.Context, master *node.Node, name string, count func([]message.View)) error

var fetchRows = []fetchRow{
	{name: "atSlave"},
	{name: "Consume", lap: consumeLap},
	{name: "Consume,1ms", lap: consumeLap, latency: time.Millisecond},
	{name: "Consume,30ms", lap: consumeLap, latency: 30 * time.Millisecond},
	{name: "workQueue", lap: workQueueLap},
	{name: "workQueue,1ms", lap: workQueueLap, latency: time.Millisecond},
	{name: "ownDisk", lap: consumeLap, noSlaveRead: true},
	{name: "ownDisk,workQueue", lap: workQueueLap, noSlaveRead: true},
}

// BenchmarkFetch reads a backlog at a master, which fetches it from its slave. Each node has a volume of its own, and
// producers send Flushed messages that do not wait for the slave. The floor is a consumer of each queue at the slave.
//
// Run each row with 1,000 queues on its own, because every row leaves its groups and messages in the stores. The
// master's queue files are then no longer resident, and their reads yield to the syncs of producers.
//
// A reader that waits for the first batch of one queue requests those of its other queues, too, and a slave accepts 256
// open requests. So the first round takes a few round trips instead of one for each queue. That needs 32 KiB for each
// queue in the budget for fetched records, which is half of ReadAheadBytes.
func BenchmarkFetch(b *testing.B) {
	for _, shape := range []backlog.Shape{backlog.BasicNeighbours.Shape, {Queues: 1000, Body: 1024}} {
		b.Run(shape.String(), func(b *testing.B) {
			n := &neighbours{B: b, Neighbours: backlog.BasicNeighbours, durability: warmlog.Flushed, groups: 1}
			n.Shape = shape
			l := n.newLog(n.LapBytes())
			p := &fetchPair{neighbours: n, own: l, copied: &backlog.Log{Dir: n.newDisk(), Bytes: l.Bytes, Ends: l.Ends}}
			p.with(fetchRow{}, func(_, _ *node.Node) {})
			atSlave := p.run(fetchRow{})
			for _, row := range fetchRows {
				b.Run(row.name, func(b *testing.B) {
					n.B = b
					backlog.ReportMediansOf(b, backlog.NeighboursRuns, func() backlog.Figures {
						f := maps.Clone(atSlave)
						if row.lap != nil {
							f = p.run(row)
						}
						f["x-at-slave"] = f["received-MB/s"] / atSlave["received-MB/s"]
						return f
					})
				})
				n.B = b
			}
		})
	}
}

// fetchPair is the closed stores of a master and its slave.
type fetchPair struct {
	*neighbours
	own, copied *backlog.Log
	laps        int
}

// with calls use with both nodes, once the slave has the whole log.
func (p *fetchPair) with(row fetchRow, use func(master, slave *node.Node)) {
	master := p.openMaster(p.own.Dir, 0)
	defer func() { check(p, master.Close()) }()
	address := master.Replication().Address().String()
	if row.latency > 0 {
		address = distant(p.B, address, row.latency)
	}
	slave, err := node.Open(p.Context(), p.copied.Dir, node.Options{
		ClientAddress: "slave", NoSlaveRead: row.noSlaveRead, Store: warmlog.Options{Durability: p.durability},
		Replication: replication.Options{Master: replication.At(address)},
	})
	check(p, err)
	defer func() { check(p, slave.Close()) }()
	waitfor.Call(p, "a ready master", master.Ready)
	waitfor.AtLeast(p, "the copy", master.Store().Stats().Written, func() int64 {
		return slave.Store().Stats().Dispatched
	})
	use(master, slave)
}

// run measures one row.
func (p *fetchPair) run(row fetchRow) (f backlog.Figures) {
	p.own.Evict(p)
	p.copied.Evict(p)
	p.with(row, func(master, slave *node.Node) {
		p.own.Evict(p)
		p.copied.Evict(p)
		job := p.replay(nodeBroker{slave}, p.copied)
		round := &firstRound{queues: p.Queues, seen: map[int32]bool{}}
		if row.lap != nil {
			job = p.lapsAt(master, row.lap, round)
		}
		before, _ := disktest.Transferred(p, p.own.Dir)
		all := p.measure(nodeBroker{master}, job)
		after, _ := disktest.Transferred(p, p.own.Dir)
		f = backlog.Figures{
			"%-from-own-disk": 100 * float64(after-before) / float64(max(job.Bytes(), 1)),
			"fetch-failures":  float64(master.Store().Stats().Cold.FetchFailures),
		}
		f["received-MB/s"] = all["received-MB/s"]
		if row.lap != nil {
			f["first-round-s"] = round.took.Seconds()
		}
		for _, name := range []string{"send-p50-ms", "send-p50-alone-ms", "send-p99-ms", "send-p99-alone-ms"} {
			f[name] = all[name]
		}
	})
	return f
}

// firstRound measures the time until a reader has had a batch of each queue. That is the time of the whole job if some
// queue has had none.
type firstRound struct {
	queues int
	began  time.Time

	mu   sync.Mutex
	seen map[int32]bool
	took time.Duration
}

func (r *firstRound) add(queue int32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.seen) < r.queues {
		r.seen[queue], r.took = true, time.Since(r.began)
	}
}

// lapsAt returns a job that reads the backlog again and again.
func (p *fetchPair) lapsAt(master *node.Node, read lap, round *firstRound) backlog.Job {
	var bytes atomic.Int64
	run := func(ctx context.Context) error {
		round.began = time.Now()
		for ctx.Err() == nil {
			p.laps++
			lapCtx, end := context.WithCancel(ctx)
			endsAt := bytes.Load() + p.own.Bytes*9/10 // before the queues reach the messages of the producers
			err := read(lapCtx, master, fmt.Sprint("lap", p.laps), func(records []message.View) {
				round.add(records[0].QueueID())
				for i := range records {
					if bytes.Add(int64(records[i].Size())) >= endsAt {
						end()
					}
				}
			})
			hasFailed := lapCtx.Err() == nil
			if end(); hasFailed {
				return err
			}
		}
		return ctx.Err()
	}
	return backlog.Job{Dir: p.copied.Dir, Run: run, Bytes: bytes.Load}
}

func consumeLap(ctx context.Context, master *node.Node, name string, count func([]message.View)) error {
	o := node.ConsumeOptions{Topic: backlog.Topic, Group: name}
	return master.Consume(ctx, o, func(records []message.View) error {
		count(records)
		return nil
	})
}

// workQueueLap has several workers, because each one waits for a sync after taking a batch and after acknowledging it.
func workQueueLap(ctx context.Context, master *node.Node, name string, count func([]message.View)) error {
	const workers = 32
	scheduler, err := schedule.Open(master.Store(), schedule.Options{})
	if err != nil {
		return err
	}
	defer scheduler.Close()
	g, err := group.Open(scheduler, name, group.Options{Topics: []string{backlog.Topic}})
	if err != nil {
		return err
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var running sync.WaitGroup
	for range workers {
		running.Go(func() {
			var batch group.Batch
			defer batch.Release()
			err := g.Pull(ctx, 32, &batch)
			for err == nil {
				count(batch.Records())
				if err = g.Ack(ctx, batch.Leases...); err == nil {
					err = g.Pull(ctx, 32, &batch)
				}
			}
			fail(err)
		})
	}
	running.Wait()
	return context.Cause(ctx)
}
