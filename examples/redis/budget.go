package main

import (
	"context"
	"runtime"
	"runtime/metrics"
	"sync"
	"sync/atomic"
	"time"
)

// The parts of the server's memory, in percent. The page cache, the sockets and the store's read-ahead get the rest.
const (
	heapShare    = 68 // the soft limit of Go's runtime, which includes the other parts and garbage
	bufferShare  = 10 // commands and replies in progress
	dataShare    = 42 // above it, clients can add no streams, groups or pending entries
	connectShare = 46 // above it, only few consumers and connections, although they come to free memory
	// unwrittenShare limits the log since the last checkpoint. The entries in memory have at most a fifth of that size.
	unwrittenShare = 12
)

// Upper estimates of the bytes that stay in memory.
const (
	connectionCost = 48 << 10
	streamCost     = 4 << 10 // also of a group
	nameCost       = 1 << 10 // of a consumer
	pendingCost    = 200
)

const outOfMemory refusal = "OOM command not allowed when used memory > 'maxmemory'. " +
	"Acknowledge entries, delete streams, close connections or raise -memory"

// budget divides the memory of the server. A client waits for memory that it needs for a moment, and is refused if it
// would add to the memory that stays. BenchmarkMemory has the loads that killed a server without it.
type budget struct {
	percent int64         // bytes
	probes  chan struct{} // limits the short reads, which cannot wait for buffers because they may hold a lock

	mu       sync.Mutex
	freed    sync.Cond
	buffers  int64
	waiters  int
	overdraw *client // may exceed bufferShare. Otherwise all clients could wait, each with half of its memory.

	borrowed atomic.Int64 // the part of buffers that is mostly not allocated
	spared   atomic.Int64 // consumers that have asked since the last one found room: see admitConsumer

	keptMu   sync.Mutex
	kept     int64 // the last measurement, and the estimates since then
	measured int64
	pause    time.Time // before it, a heap that has not changed much is not measured again
}

func newBudget(bytes int64) *budget {
	b := &budget{percent: bytes / 100, probes: make(chan struct{}, max(bytes/(12*maxEntry), 1))}
	b.freed.L = &b.mu
	return b
}

// reserveStep is the unit in which the budget counts buffers. It rounds down, so small commands never wait.
const reserveStep = 8 << 10

// reserve waits for bytes of buffers, or returns them if the number is negative. The caller holds no lock.
func (c *client) reserve(bytes int) {
	change := int64((c.reserved+bytes)/reserveStep-c.reserved/reserveStep) * reserveStep
	if c.reserved += bytes; change == 0 {
		return
	}
	b := c.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	for change > 0 && b.buffers+change > bufferShare*b.percent && b.overdraw != c {
		if b.overdraw == nil {
			b.overdraw = c
			break
		}
		b.waiters++
		b.freed.Wait()
		b.waiters--
	}
	if b.buffers += change; change < 0 {
		if b.buffers <= bufferShare*b.percent {
			b.overdraw = nil
		}
		b.freed.Broadcast()
	}
}

// borrow reserves bytes that the caller may need, until the returned function is called.
func (c *client) borrow(bytes int) func() {
	c.reserve(bytes)
	c.budget.borrowed.Add(int64(bytes))
	return func() {
		c.budget.borrowed.Add(-int64(bytes))
		c.reserve(-bytes)
	}
}

func (b *budget) hasWaiters() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.waiters > 0
}

// probe waits for the turn of a short read, which lasts until the returned function is called.
func (b *budget) probe() func() {
	b.probes <- struct{}{}
	return func() { <-b.probes }
}

// admit reports whether there is room below a share for bytes that stay. It adds up estimates, and measures the heap
// when they reach the share. So it also counts what the store has loaded or freed, and no caller returns memory.
func (b *budget) admit(bytes, share int64) bool {
	b.keptMu.Lock()
	defer b.keptMu.Unlock()
	limit, now := share*b.percent, time.Now()
	isDue := now.After(b.pause)
	if b.kept += bytes; b.kept <= limit && (!isDue || liveBytes() <= limit) {
		return true
	}
	hasRoom := func() bool { return b.measured+bytes+b.percent <= limit } // the margin keeps measurements apart
	if isDue || hasRoom() {
		b.measured, b.pause = b.measure(), time.Now().Add(10*time.Since(now))
		b.kept = b.measured + bytes
	}
	return hasRoom()
}

// spareConsumers is the number of consumers that are admitted although there is no room.
const spareConsumers = 128

// admitConsumer reports whether a group may get a further consumer. A measurement can include some megabytes that the
// store needs only for a moment. That must not keep out the consumer which comes to free the memory.
func (b *budget) admitConsumer() bool {
	if b.admit(nameCost, connectShare) {
		b.spared.Store(0)
		return true
	}
	return b.spared.Add(1) <= spareConsumers
}

// measure returns the bytes in use, without the buffers.
func (b *budget) measure() int64 {
	b.mu.Lock() // the buffers stay as they are
	defer b.mu.Unlock()
	runtime.GC()
	return liveBytes() - max(b.buffers-b.borrowed.Load(), 0)
}

// keep ends the command unless there is room for bytes that stay.
func (b *budget) keep(bytes int64) { require(b.admit(bytes, dataShare), outOfMemory) }

// limitUnwritten writes checkpoints until ctx ends. The store keeps 20 bytes for each entry since the last one, and on
// its own waits for a million of them.
func (s *server) limitUnwritten(ctx context.Context) {
	_, written := s.store.Bounds()
	for tick := time.Tick(100 * time.Millisecond); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
		if _, end := s.store.Bounds(); end-written > unwrittenShare*s.budget.percent {
			_ = s.store.Checkpoint(ctx) // the store's own checkpoints report a lasting failure
			written = end
		}
	}
}

// liveBytes returns the size of the stacks, and of the heap after the last garbage collection.
func liveBytes() int64 {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}}
	metrics.Read(samples)
	return int64(samples[0].Value.Uint64() + samples[1].Value.Uint64())
}
