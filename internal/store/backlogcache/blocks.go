package backlogcache

import (
	"container/list"
	"context"
	"sync"
	"time"

	"github.com/warmlog/warmlog/internal/base/iosched"
	"github.com/warmlog/warmlog/internal/files/readahead"
)

const (
	// maxReads limits the concurrent reads. Groups take turns at them.
	maxReads = 4
	// maxMemory limits the budget. It holds the largest run, whose blocks very many queues can share.
	maxMemory = 128 << 20
	// The blocks that were read ahead, and that no reader has used yet, take at most this part of the budget.
	aheadShare = 3
	// idleTime is the time after its last use at which the memory of a block is returned.
	idleTime = 2 * time.Second
)

// blocks keeps the blocks and directories that were read last. A pull takes only a part of a block, so without them it
// would wait for a request each time.
type blocks struct {
	read  func(context.Context, *run, part) *readahead.Buffer // returns nil after a failure
	line  iosched.Line
	ctx   context.Context // of the reads, which other readers can need after the first one has left
	stop  context.CancelFunc
	loads sync.WaitGroup

	mu     sync.Mutex
	budget int64 // bytes
	used   int64 // bytes of all blocks
	ahead  int64 // bytes of those with isAhead
	all    map[place]*block
	order  list.List // of the blocks, the least recently used one first
}

// place identifies a block or a directory.
type place struct {
	run *run
	at  int64
}

// block is a part of a run that is in memory, or is being read.
type block struct {
	place
	memory  int64             // bytes
	loaded  chan struct{}     // closed when buffer is set
	buffer  *readahead.Buffer // nil if the read has failed
	pins    int               // of readers, and of the read
	isAhead bool              // no reader has used it yet
	usedAt  time.Time
	element *list.Element
}

func (s *blocks) init(read func(context.Context, *run, part) *readahead.Buffer) {
	s.read, s.all, s.line.Limit = read, map[place]*block{}, maxReads
	s.ctx, s.stop = context.WithCancel(context.Background())
}

// SetMemory sets the bytes of memory that the readers of the cache share. Each reader can hold one block beyond that.
func (c *Cache) SetMemory(bytes int64) {
	if c == nil {
		return
	}
	c.blocks.mu.Lock()
	defer c.blocks.mu.Unlock()
	c.blocks.budget = min(bytes, maxMemory)
}

// access is what a caller of [blocks.pin] does about a block that is not in memory.
type access uint8

const (
	wait access = iota // reads it, and waits
	peek               // does without it
)

// pin returns a part of a run, or nil. The caller calls unpin for a block that it has got.
func (s *blocks) pin(ctx context.Context, group string, r *run, p part, how access) *block {
	s.mu.Lock()
	b := s.all[place{r, p.At}]
	if b == nil && how == wait {
		b = s.loadLocked(group, r, p)
	}
	if b == nil || how == peek && !b.isLoaded() {
		s.mu.Unlock()
		return nil
	}
	if b.isAhead {
		b.isAhead, s.ahead = false, s.ahead-b.memory
	}
	b.pins, b.usedAt = b.pins+1, time.Now()
	s.order.MoveToBack(b.element)
	s.mu.Unlock()
	select {
	case <-b.loaded:
		if b.buffer != nil {
			return b
		}
	case <-ctx.Done():
	}
	s.unpin(b)
	return nil
}

func (b *block) isLoaded() bool {
	select {
	case <-b.loaded:
		return true
	default:
		return false
	}
}

func (s *blocks) unpin(b *block) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if b.pins--; b.pins == 0 && b.buffer == nil { // so that the next reader tries again
		s.evictLocked(b)
	}
	s.evictWhileLocked(func(*block) bool { return s.used > s.budget })
}

// prefetch begins to read a part of a run, unless that is in memory. It returns false if the budget has no room.
func (s *blocks) prefetch(group string, r *run, p part) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all[place{r, p.At}] != nil {
		return true
	}
	if s.ahead+readahead.MemoryFor(p.Size) > s.budget/aheadShare {
		return false
	}
	b := s.loadLocked(group, r, p)
	if b != nil {
		b.isAhead, s.ahead = true, s.ahead+b.memory
	}
	return b != nil
}

// loadLocked adds a block, and begins to read it. It returns nil after close.
func (s *blocks) loadLocked(group string, r *run, p part) *block {
	if s.ctx.Err() != nil {
		return nil
	}
	b := &block{
		place: place{r, p.At}, memory: readahead.MemoryFor(p.Size), loaded: make(chan struct{}), pins: 1,
		usedAt: time.Now(),
	}
	s.all[b.place], b.element, s.used = b, s.order.PushBack(b), s.used+b.memory
	s.evictWhileLocked(func(*block) bool { return s.used > s.budget })
	s.loads.Add(1)
	s.line.Start(group, func() {
		defer s.loads.Done()
		b.buffer = s.read(s.ctx, r, p)
		close(b.loaded)
		s.unpin(b)
	})
	return b
}

// evictWhileLocked evicts the least recently used blocks that are not pinned, as long as a condition holds for them.
func (s *blocks) evictWhileLocked(condition func(*block) bool) {
	for e := s.order.Front(); e != nil && condition(e.Value.(*block)); {
		b := e.Value.(*block)
		if e = e.Next(); b.pins == 0 {
			s.evictLocked(b)
		}
	}
}

func (s *blocks) evictLocked(b *block) {
	delete(s.all, b.place)
	s.order.Remove(b.element)
	s.used -= b.memory
	if b.isAhead {
		s.ahead -= b.memory
	}
	if b.buffer != nil {
		b.buffer.Release()
	}
}

// expire evicts the blocks that have not been used for idleTime.
func (s *blocks) expire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.evictWhileLocked(func(b *block) bool { return time.Since(b.usedAt) >= idleTime })
}

// memory returns the bytes in use.
func (s *blocks) memory() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.used
}

// close ends the reads, waits for them, and returns the memory.
func (s *blocks) close() {
	s.mu.Lock()
	s.stop()
	s.budget = 0
	s.evictWhileLocked(func(*block) bool { return true })
	s.mu.Unlock()
	s.loads.Wait()
}
