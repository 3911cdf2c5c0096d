package health

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// ErrBusy is the error of an append that the store refuses until the disk has caught up.
var ErrBusy = errors.New("too many unsynced bytes")

const (
	// MaxBacklog is the number of queue entries in memory at which producers stop. They have 80 MiB.
	MaxBacklog = 4 << 20
	// dueBacklog is the number of entries at which a checkpoint begins early, so that it usually ends before producers
	// have to stop.
	dueBacklog = MaxBacklog / 4
	// maxRoomWait is the time for which appends wait at MaxBacklog. A disk that is only slow delays them, as the kernel
	// does at its limit of dirty pages. After that time they are refused, so that producers can go elsewhere.
	maxRoomWait = 10 * time.Second
	// maxStepTime is the time after which a checkpoint or a sync counts as blocked, however few entries wait for it.
	maxStepTime = 30 * time.Second
)

// Backlog limits the queue entries that stay in memory until a checkpoint writes them, and owns the condition
// CheckpointBlocked. Without it, a checkpoint that hangs or keeps failing would let them grow with the log.
//
// Dispatch never waits for it, so readers get every message. Its times ignore the store's clock, which can jump.
type Backlog struct {
	monitor *Monitor
	due     chan struct{}
	isFull  atomic.Bool // each append reads it; stored with mu held, and only when it changes

	_ [128]byte // keeps isFull out of the cache line that dispatch writes

	mu      sync.Mutex // guards the following fields; taken before Monitor.mu
	entries int64
	wait    *roomWait // nil unless an append has found the backlog full
	overdue []error   // one for each step that has exceeded maxStepTime
	closed  bool
}

// roomWait is the wait that all appends share while the backlog is full.
type roomWait struct {
	timer *time.Timer
	done  chan struct{}
	err   error // set before done is closed; nil if there is room
}

// Backlog returns the backlog of the store.
func (m *Monitor) Backlog() *Backlog { return &m.backlog }

// Add counts entries that dispatch has added to the queues.
func (b *Backlog) Add(entries int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	before := b.entries
	b.entries += entries
	if before < dueBacklog && b.entries >= dueBacklog {
		b.signalDue()
	}
	if before < MaxBacklog && b.entries >= MaxBacklog {
		b.isFull.Store(true)
	}
}

// Remove counts entries that a checkpoint has written to the queue files.
func (b *Backlog) Remove(entries int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.entries -= entries
	if b.entries >= dueBacklog {
		b.signalDue()
	}
	if b.entries >= MaxBacklog || !b.isFull.Swap(false) || b.wait == nil {
		return
	}
	wait := b.wait
	b.wait = nil
	b.reportLocked() // first: the appends that go on must not meet the condition
	wait.end(nil)
}

// Entries returns the number of entries in memory. It includes those of queues that were deleted or truncated since the
// last checkpoint.
func (b *Backlog) Entries() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.entries
}

// IsDue reports whether the entries call for a checkpoint.
func (b *Backlog) IsDue() bool { return b.Entries() >= dueBacklog }

// Due receives a value when IsDue becomes true, or stays true after a checkpoint has written entries.
func (b *Backlog) Due() <-chan struct{} { return b.due }

func (b *Backlog) signalDue() {
	select {
	case b.due <- struct{}{}:
	default:
	}
}

// AwaitRoom waits until the backlog is below MaxBacklog. It fails with [ErrBusy] from maxRoomWait after the first
// caller has begun to wait. While there is room, it takes no lock.
func (b *Backlog) AwaitRoom(ctx context.Context) error {
	if !b.isFull.Load() {
		return nil
	}
	wait, err := b.joinWait()
	if wait == nil {
		return err
	}
	select {
	case <-wait.done:
		return wait.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// joinWait returns the shared wait, or nil if there is room or the store is closing.
func (b *Backlog) joinWait() (*roomWait, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case !b.isFull.Load():
		return nil, nil
	case b.closed:
		return nil, ErrClosed
	case b.wait == nil:
		wait := &roomWait{done: make(chan struct{})}
		wait.timer = time.AfterFunc(maxRoomWait, func() { b.refuse(wait) })
		b.wait = wait
	}
	return b.wait, nil
}

// refuse ends a wait that has lasted too long.
func (b *Backlog) refuse(wait *roomWait) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.wait != wait { // it has ended just now
		return
	}
	wait.err = fmt.Errorf("%w: %s: no checkpoint has written the %d queue entries in memory for %v; check the disk",
		ErrBusy, b.monitor.options.Paths, b.entries, maxRoomWait)
	b.reportLocked()
	close(wait.done)
}

// end releases the appends, unless they were refused already. The caller holds Backlog.mu.
func (w *roomWait) end(err error) {
	w.timer.Stop()
	if w.err == nil {
		w.err = err
		close(w.done)
	}
}

// Watch calls run, which is a step that entries wait for. The condition is set while the step is overdue.
func (b *Backlog) Watch(step string, run func() error) error {
	var cause error // guarded by mu, as is ended
	ended := false
	timer := time.AfterFunc(maxStepTime, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		if !ended {
			cause = fmt.Errorf("%s: %s has not ended after %v; check the disk",
				b.monitor.options.Paths, step, maxStepTime)
			b.overdue = append(b.overdue, cause)
			b.reportLocked()
		}
	})
	defer func() {
		timer.Stop()
		b.mu.Lock()
		defer b.mu.Unlock()
		ended = true
		if i := slices.Index(b.overdue, cause); i >= 0 {
			b.overdue = slices.Delete(b.overdue, i, i+1)
			b.reportLocked()
		}
	}()
	return run()
}

// Close fails the appends that wait, now and later. The store calls it when no more checkpoints follow in the
// background.
func (b *Backlog) Close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
	if b.wait != nil {
		b.wait.end(ErrClosed)
		b.wait = nil
	}
}

// reportLocked updates the condition. A refusal of appends matters more than an overdue step.
func (b *Backlog) reportLocked() {
	var cause error
	switch {
	case b.wait != nil && b.wait.err != nil:
		cause = b.wait.err
	case len(b.overdue) > 0:
		cause = b.overdue[0]
	}
	b.monitor.Update(CheckpointBlocked, string(b.monitor.options.Paths), cause)
}
