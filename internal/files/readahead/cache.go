package readahead

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/base/iosched"
)

// idleTime is the time without a Read after which a stream ends, and after which the cache returns its memory.
const idleTime = 2 * time.Second

// Cache reads the records of one log from disk. Its methods may be called concurrently.
type Cache struct {
	disk      *disk
	sorted    Sorted       // can be nil
	rations   iosched.Line // see rationed
	loads     sync.WaitGroup
	delivered atomic.Int64 // bytes
	spread    atomic.Int64 // see Spread

	mu       sync.Mutex
	budget   int64
	arena    *arena // nil while there is no memory
	retired  *arena // the previous arena, while it is pinned
	streams  streams
	waiting  int  // streams within awaitConvoy
	watching bool // see watchConvoys
	closed   bool
	batches  map[batchKey]*batch // that wait, and can grow
	scanner  *stream             // has started the last read of a scan; can be nil
	lookups  lookups
	used     time.Duration // when the arena last served a Read
	timer    *time.Timer   // calls expire while there is an arena
}

// Options configure a cache.
type Options struct {
	Budget int64 // bytes of memory
	// Direct allows reads of the files behind Log.Map that bypass Log.ReadCold.
	Direct bool
	// Disk paces those reads. It is the one that paces Log.ReadCold, and can be nil.
	Disk *iosched.Disk
	// Observe is called after each successful read, with a time that includes the wait for its turn. It can be nil.
	Observe func(bytes int, took time.Duration)
	// ReadingQueues reports whether a reader waits for the file of its queue. It must not block, and can be nil.
	ReadingQueues func() bool
	// Sorted is asked first for the records of a queue. It can be nil.
	Sorted Sorted
}

// New returns an empty cache.
func New(log Log, o Options) *Cache {
	if o.ReadingQueues == nil {
		o.ReadingQueues = func() bool { return false }
	}
	c := &Cache{disk: newDisk(log, o), sorted: o.Sorted, budget: o.Budget, batches: map[batchKey]*batch{}}
	c.rations.Limit = maxRationed
	c.spread.Store(o.Budget / spreadShare)
	c.streams = streams{costs: &c.disk.costs, readingQueues: o.ReadingQueues, queues: map[Name]*queueStreams{}}
	return c
}

// Stats are the figures of a cache.
type Stats struct {
	Memory           int64 // bytes in use
	Reads, ReadBytes int64
	DeliveredBytes   int64
}

// Stats returns the current figures.
func (c *Cache) Stats() Stats {
	c.mu.Lock()
	defer c.mu.Unlock()
	st := Stats{Reads: c.disk.reads.Load(), ReadBytes: c.disk.bytes.Load(), DeliveredBytes: c.delivered.Load()}
	if a := cmp.Or(c.arena, c.retired); a != nil {
		st.Memory = a.size()
	}
	return st
}

// SetBudget changes the budget. A change empties the cache.
func (c *Cache) SetBudget(budget int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if budget != c.budget {
		c.budget = budget
		c.spread.Store(budget / spreadShare)
		c.retire()
	}
}

const spreadShare = 6

// Spread returns the bytes of other queues that one pull may pass, so that the cache can keep them for their readers.
func (c *Cache) Spread() int64 { return c.spread.Load() }

// Reset discards all bytes that were read or are being read, and all streams. Call it after a truncation.
func (c *Cache) Reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.retire()
	for _, s := range c.streams.all {
		c.streams.end(s)
	}
}

// Close returns the memory, and waits for the reads that run in the background. Later calls of Read do not read ahead.
func (c *Cache) Close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.Reset()
	c.loads.Wait()
}

// survey updates the claims of the streams. A quarter of the budget is left for partly used frames, and for the moves
// of the streams until the next survey. The caller holds mu.
func (c *Cache) survey(now time.Duration) { c.streams.survey(now, c.budget/4*3) }
