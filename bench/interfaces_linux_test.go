package bench

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/schedule"
)

// BenchmarkInterfaces times each Go interface at a node with empty options, for one caller and for many. An operation
// is one message of 100 B. The syncs for each one vary less than the rates do.
func BenchmarkInterfaces(b *testing.B) {
	for _, row := range []struct {
		name    string
		prepare func(defaultNode) operations
	}{
		{"Append", defaultNode.appends}, {"Put16", defaultNode.puts}, {"PutAsync", defaultNode.asyncPuts},
		{"results", defaultNode.results}, {"timers", defaultNode.timers}, {"deliveries", defaultNode.deliveries},
		{"jobs", func(n defaultNode) operations { return n.jobs(false) }},
		{"orderedJobs", func(n defaultNode) operations { return n.jobs(true) }},
	} {
		for _, callers := range []int32{1, 64} {
			b.Run(fmt.Sprintf("%s/callers=%d", row.name, callers), func(b *testing.B) {
				n := openDefaultNode(b, callers)
				n.measure(row.prepare(n))
			})
		}
	}
}

// operations makes the share of one caller. Each caller has the queue with its number.
type operations func(caller int32) error

type defaultNode struct {
	*node.Node
	b         *testing.B
	scheduler *schedule.Scheduler
	callers   int32
	share     int // operations of each caller
}

// putSize is the number of messages in a Put.
const putSize = 16

func openDefaultNode(b *testing.B, callers int32) defaultNode {
	n, err := node.Open(b.Context(), b.TempDir(), node.Options{})
	check(b, err)
	b.Cleanup(func() { check(b, n.Close()) })
	scheduler, err := schedule.Open(n.Store(), schedule.Options{})
	check(b, err)
	b.Cleanup(func() { check(b, scheduler.Close()) })
	check(b, n.Ready(b.Context()))
	return defaultNode{n, b, scheduler, callers, (b.N/int(callers)/putSize + 1) * putSize}
}

// syncCounter is a [warmlog.Observer].
type syncCounter struct{ atomic.Int64 }

func (c *syncCounter) Synced(time.Duration)      { c.Add(1) }
func (*syncCounter) Dispatched(int)              {}
func (*syncCounter) Pulled(*getmessage.Batch)    {}
func (*syncCounter) ColdRead(int, time.Duration) {}

func (n defaultNode) measure(run operations) {
	var syncs syncCounter
	var running sync.WaitGroup
	n.Store().Observe(&syncs)
	n.b.ResetTimer()
	for caller := range n.callers {
		running.Go(func() {
			if err := run(caller); err != nil {
				n.b.Error(err)
			}
		})
	}
	running.Wait()
	n.b.StopTimer()
	count := float64(n.share) * float64(n.callers)
	n.b.ReportMetric(0, "ns/op")
	n.b.ReportMetric(count/n.b.Elapsed().Seconds(), "ops/s")
	n.b.ReportMetric(float64(syncs.Load())/count, "syncs/op")
}

// repeat returns operations that call a function for each step of some messages.
func (n defaultNode) repeat(step int, call func(caller int32, offset int64) error) operations {
	return func(caller int32) (err error) {
		for i := 0; i < n.share && err == nil; i += step {
			err = call(caller, int64(i))
		}
		return err
	}
}

var smallBody = make([]byte, 100)

func smallMessage(queue int32) *message.Message {
	return &message.Message{Topic: topic, QueueID: queue, Body: smallBody}
}

// fill appends the share of each caller to its queue.
func (n defaultNode) fill() {
	for queue := range n.callers {
		all := slices.Repeat([]*message.Message{smallMessage(queue)}, n.share)
		_, err := n.Put(n.b.Context(), warmlog.PutOptions{}, all...)
		check(n.b, err)
	}
	check(n.b, n.Store().Dispatch(n.b.Context()))
}

func (n defaultNode) appends() operations {
	return n.repeat(1, func(caller int32, _ int64) error {
		_, err := n.Append(n.b.Context(), smallMessage(caller))
		return err
	})
}

func (n defaultNode) puts() operations {
	return n.repeat(putSize, func(caller int32, _ int64) error {
		batch := slices.Repeat([]*message.Message{smallMessage(caller)}, putSize)
		_, err := n.Put(n.b.Context(), warmlog.PutOptions{}, batch...)
		return err
	})
}

func (n defaultNode) asyncPuts() operations {
	return func(caller int32) (failure error) {
		var pending sync.WaitGroup
		done := func(_ []warmlog.Appended, err error) {
			failure = cmp.Or(failure, err)
			pending.Done()
		}
		pending.Add(n.share)
		for range n.share {
			n.PutAsync(n.b.Context(), warmlog.PutOptions{}, done, smallMessage(caller))
		}
		pending.Wait()
		return failure
	}
}

// results stores one result with the commit of one message.
func (n defaultNode) results() operations {
	n.fill()
	return n.repeat(1, func(caller int32, offset int64) error {
		commit := &warmlog.Commit{Topic: topic, Group: "readers", QueueID: caller, From: offset, To: offset + 1}
		result := &message.Message{Topic: "results", Body: smallBody}
		_, err := n.Put(n.b.Context(), warmlog.PutOptions{Commit: commit}, result)
		return err
	})
}

// timers sets timers that are not due during the benchmark.
func (n defaultNode) timers() operations {
	return n.repeat(1, func(caller int32, _ int64) error {
		_, err := n.scheduler.At(n.b.Context(), smallMessage(caller), time.Now().Add(time.Hour))
		return err
	})
}

// deliveries sets a timer for the next millisecond, and waits for its message.
func (n defaultNode) deliveries() operations {
	return n.repeat(1, func(caller int32, offset int64) error {
		ctx := n.b.Context()
		if _, err := n.scheduler.At(ctx, smallMessage(caller), time.Now().Add(time.Millisecond)); err != nil {
			return err
		}
		arrived, req := make(chan struct{}), getmessage.Request{Topic: topic, QueueID: caller, Offset: offset}
		n.Store().Register(&req, time.Time{}, func(getmessage.Woken) { close(arrived) })
		<-arrived
		return nil
	})
}

// jobs takes one job with Pull, and acknowledges it.
func (n defaultNode) jobs(isOrdered bool) operations {
	n.fill()
	workers, err := group.Open(n.scheduler, "workers", group.Options{Topics: []string{topic}, Ordered: isOrdered})
	check(n.b, err)
	batches := make([]group.Batch, n.callers)
	return n.repeat(1, func(caller int32, _ int64) error {
		batch := &batches[caller]
		defer batch.Release()
		if err := workers.Pull(n.b.Context(), 1, batch); err != nil {
			return err
		}
		return workers.Ack(n.b.Context(), batch.Leases...)
	})
}
