package iosched

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// device models a disk on the clock of a synctest bubble. Reads and writes wait in one queue.
type device struct {
	bytesPerSecond float64
	latency        time.Duration // of each request, during which others can be served
	burst          time.Duration // idle time that it makes up for, as a cloud volume does

	mu   sync.Mutex
	free time.Time // when the queue is empty
}

func (d *device) setSpeed(bytesPerSecond float64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.bytesPerSecond = bytesPerSecond
}

// transfer returns when n bytes are read or written.
func (d *device) transfer(n int64) {
	d.mu.Lock()
	if earliest := time.Now().Add(-d.burst); d.free.Before(earliest) {
		d.free = earliest
	}
	d.free = d.free.Add(time.Duration(float64(max(n, MinCost)) / d.bytesPerSecond * float64(time.Second)))
	queued := max(time.Until(d.free), 0)
	d.mu.Unlock()
	time.Sleep(queued + d.latency)
}

// model is a store on a device.
type model struct {
	*device
	disk Disk

	pause     time.Duration // between two syncs
	syncBytes int64
	syncSteps int   // requests of a sync, one after the other
	readBytes int64 // of each read
}

// outcome is the result of a run of a model.
type outcome struct {
	syncs  []time.Duration // sorted
	ofLeft float64         // bytes read, as a share of what the syncs have left of the device
}

func (o outcome) p99() time.Duration { return o.syncs[len(o.syncs)*99/100] }

// run syncs for a time, beside a number of readers.
func (m *model) run(length time.Duration, readers int) (o outcome) {
	ctx, cancel := context.WithTimeout(context.Background(), length)
	defer cancel()
	var read atomic.Int64
	var running sync.WaitGroup
	for range readers {
		running.Go(func() {
			for ctx.Err() == nil {
				_ = m.disk.Transfer(ctx, Reads, m.readBytes, func(from, to int64) error { // fails at the end
					m.transfer(to - from)
					read.Add(max(to-from, MinCost))
					return nil
				})
			}
		})
	}
	left := m.bytesPerSecond * length.Seconds()
	for ; ctx.Err() == nil; time.Sleep(m.pause) {
		began := time.Now()
		m.disk.BeginSync(m.syncBytes)
		for step := range m.syncSteps {
			n := int64(MinCost) // metadata
			if step == 0 {
				n = max(n, m.syncBytes)
			}
			m.transfer(n)
			left -= float64(n)
		}
		m.disk.EndSync(time.Since(began))
		o.syncs = append(o.syncs, time.Since(began))
	}
	running.Wait()
	slices.Sort(o.syncs)
	o.ofLeft = float64(read.Load()) / left
	return o
}
