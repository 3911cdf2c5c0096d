package remote

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/files/generation"
)

const (
	// idleTime is how long a reader is remembered with its runs. A loop over many queues can take that long to return,
	// until it has shown that it is sequential. While the budget is nearly used up, runs get crowdedIdleTime.
	idleTime, crowdedIdleTime = 30 * time.Second, 5 * time.Second
	// The first run of a reader has firstBytes, and each further one twice as many, up to its share of the budget.
	minBytes, firstBytes = 16 << 10, 64 << 10
	// sweptBytes replaces firstBytes for a prefetch. The source scans about so many bytes for each queue of the sweep
	// before it can answer, and 1,000 times firstBytes take longer than [Patience] on a cloud volume.
	sweptBytes = 8 << 10
	// maxFilling is the number of readers up to which one waits for more records than it has. A loop over many queues
	// would wait for the round trips of each in turn.
	maxFilling = 16
)

// Store is what a cache needs to know of its store.
type Store interface {
	// Bounds returns the physical offsets of the oldest byte of the log, and of the high watermark.
	Bounds() (min, max int64)
	// Floor returns the physical offset below which a queue is trimmed or deleted, and the queue's generation. ok is
	// false if the store reads the queue only from its own log.
	Floor(ctx context.Context, topic string, id int32) (floor int64, g *generation.Generation, ok bool)
	// Oldest returns an offset below which no copy has a message of a queue. ok is false unless the store can ask a
	// copy that may have messages of the queue that have expired in the log. Their readers then wait for that copy.
	Oldest(ctx context.Context, topic string, id int32) (first int64, ok bool)
}

// Cache has the runs that readers are about to need. Its methods may be called concurrently. A nil Cache offers
// nothing.
//
// The runs take no more than the budget. Beyond it, each waiting reader has one run of its own. Only the size of its
// last record is not known before a run arrives.
type Cache struct {
	store  Store
	logger *slog.Logger
	source atomic.Pointer[Source]
	loads  sync.WaitGroup // also has the sweeps

	fetched, failures atomic.Int64
	answers           atomic.Int64              // counts them
	logged            atomic.Pointer[time.Time] // the last failure in the log
	isUsed            atomic.Bool               // a run was requested; until then pulls take no lock
	isStalled         atomic.Bool               // expired messages were late, and no answer has arrived since

	mu        sync.Mutex
	budget    int64
	memory    int64
	readers   map[Name]*reader
	timer     *time.Timer                 // calls expire while there are readers
	sweeps    map[Name]context.CancelFunc // with the pauses after them
	swept     int                         // queues in the running sweeps
	lastLate  time.Time                   // when a reader of expired messages last waited in vain
	lacksRoom bool                        // a run could not be parked since the last call of expire
	closed    bool
}

// reader is the state of a group in a queue. Several callers can share it, at different offsets.
type reader struct {
	runs       []*Run
	reached    int64 // queue offset after the last finished run, or 0
	used       time.Time
	retried    time.Time // see Cache.pace
	restsUntil time.Time // before that it reads a backlog from its own disk, and parks no run
}

// maxSkipped is the number of messages that a filter can reject between two runs of a sequential reader.
const maxSkipped = 1 << 15

func (r *reader) isContinuedBy(w *Want) bool {
	skipped := w.Offset - r.reached
	if w.Filter == nil {
		return r.reached > 0 && skipped == 0
	}
	return r.reached > 0 && skipped >= 0 && skipped <= maxSkipped
}

// New returns a cache without a source. logger gets the failures.
func New(store Store, logger *slog.Logger) *Cache {
	return &Cache{store: store, logger: logger, readers: map[Name]*reader{}, sweeps: map[Name]context.CancelFunc{}}
}

// SetSource sets the source.
func (c *Cache) SetSource(s Source) { c.source.Store(&s) }

// SetBudget sets the bytes of memory that runs may take.
func (c *Cache) SetBudget(budget int64) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.budget = budget
}

// Stats are the figures of a cache.
type Stats struct {
	Memory   int64 // bytes in use
	Bytes    int64 // of the verified records
	Failures int64 // requests that have failed, or were late
}

// Stats returns the current figures.
func (c *Cache) Stats() Stats {
	if c == nil {
		return Stats{}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return Stats{Memory: c.memory, Bytes: c.fetched.Load(), Failures: c.failures.Load()}
}

// enter returns the run for a reader, and requests it if necessary.
func (c *Cache) enter(w *Want, floor int64, g *generation.Generation) *Run {
	c.mu.Lock()
	defer c.mu.Unlock()
	mayWait := w.More == 0 || max(len(c.readers), c.swept) <= maxFilling && !c.isStalled.Load()
	if run := c.find(w, floor, g); run != nil && (mayWait || run.isDone()) {
		return run
	}
	if w.Physical == Unknown || c.closed || !mayWait {
		return nil
	}
	r, run := c.readers[w.Name], c.newRun(w, floor, g, max(firstBytes, w.More))
	run.isSequential = r != nil && r.isContinuedBy(w)
	isDoubtful := c.isStalled.Load() || time.Since(c.lastLate) < crowdedIdleTime
	if w.returnsLater() && !c.park(run) && isDoubtful {
		return nil // the reader should not wait for the run, and the cache could not keep it
	}
	w.Missed = true
	c.start(run)
	return run
}

// find returns the run that has a reader's next message, or is requested from there, or nil. The caller holds mu.
func (c *Cache) find(w *Want, floor int64, g *generation.Generation) *Run {
	r := c.readers[w.Name]
	if r == nil {
		return nil
	}
	for _, run := range r.runs {
		// Within the log, the bounds of the queue hide trimmed messages. Below it only the floor does.
		isCurrent := run.generation == g && (run.request.Floor == floor || w.Physical != Expired)
		if isCurrent && run.covers(w.Offset) && run.suits(w) {
			run.used = time.Now()
			return run
		}
	}
	return nil
}

// newRun returns a run of up to size bytes. The caller holds mu.
func (c *Cache) newRun(w *Want, floor int64, g *generation.Generation, size int) *Run {
	share := c.budget / 3 / int64(max(len(c.readers), c.swept, 1)) // one run is finished, one is read, and one arrives
	// The strings of a pull can be parts of a large frame.
	name := Name{Group: strings.Clone(w.Group), Topic: strings.Clone(w.Topic), QueueID: w.QueueID}
	request := Request{
		Name: name, Offset: w.Offset, End: w.End, Physical: w.Physical, Floor: floor, Dispatched: w.Physical + 1,
		MaxBytes: min(size, MaxBytes, max(int(share), minBytes)),
	}
	if w.Physical == Expired { // the store has forgotten the trims and deletions below its log
		request.Dispatched, _ = c.store.Bounds()
	}
	if w.FirstOnly {
		request.FirstOnly, request.MaxBytes = true, 1
	}
	now := time.Now()
	return &Run{request: request, generation: g, done: make(chan struct{}), requested: now, used: now}
}

// start adds a run, and requests it. The caller holds mu.
func (c *Cache) start(run *Run) {
	c.isUsed.Store(true)
	r := c.readers[run.request.Name]
	if r == nil {
		r = &reader{}
		c.readers[run.request.Name] = r
	}
	r.runs, r.used = append(r.runs, run), run.used
	run.cost = max(int64(run.request.MaxBytes), runCost)
	c.memory += run.cost
	if c.timer == nil {
		c.timer = time.AfterFunc(crowdedIdleTime, c.expire)
	}
	ctx, cancel := context.WithCancelCause(context.Background())
	run.cancel = cancel
	c.loads.Go(func() { c.load(ctx, run) })
}

// load requests a run, and verifies it.
func (c *Cache) load(ctx context.Context, run *Run) {
	q := &run.request
	answer, err := (*c.source.Load()).Fetch(ctx, q)
	if err == nil {
		_, logMax := c.store.Bounds()
		err = run.accept(answer, logMax)
	}
	if q.FirstOnly {
		answer.Records = nil
	}
	if err == nil {
		c.isStalled.Store(false)
		c.answers.Add(1)
		c.fetched.Add(int64(len(answer.Records)))
	} else if ctx.Err() == nil && !errors.Is(err, ErrNoCopy) {
		c.report(q, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if run.cost > 0 {
		cost := int64(cap(answer.Records)+cap(run.Records)*recordCost) + runCost
		c.memory, run.cost = c.memory+cost-run.cost, cost
	}
	if run.isParked && c.exceedsBudget(run) { // its last record is large
		c.remove(run, context.Canceled)
	}
	run.err = err
	close(run.done)
}

// exceedsBudget reports whether the cache is too full to keep a run for which no reader waits. It always keeps one, so
// that such readers get on with any budget. The caller holds mu.
func (c *Cache) exceedsBudget(run *Run) bool { return c.memory > c.budget && c.memory > run.cost }

// runCost is the approximate memory of a run without its records.
const runCost = 512

// Leave ends a Read. The reader continues at the Offset of next, whose Physical is that of a record near it. With
// ahead, the source is to supply the records after the run, too.
func (c *Cache) Leave(ctx context.Context, run *Run, next Want, ahead bool) {
	size, continues := c.leave(run, next.Offset, ahead && run.Next < next.End)
	if !continues || !c.Offers(ctx, next.Name, next.Physical) {
		return
	}
	floor, g, _ := c.store.Floor(ctx, next.Topic, next.QueueID)
	rejected := run.rejectedBy(next.Filter)
	next.Offset = run.Next
	c.mu.Lock()
	defer c.mu.Unlock()
	following := c.newRun(&next, floor, g, size)
	following.isSequential, following.isAhead, following.request.Rejected = true, true, rejected
	if !c.closed && c.memory+int64(following.request.MaxBytes) <= c.budget {
		c.start(following)
	}
}

// leave frees the runs that a reader has passed. It reports whether to request the next run now, and its size.
func (c *Cache) leave(run *Run, offset int64, ahead bool) (size int, continues bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	finishes := offset >= run.Next && !run.isFinished // a later worker must not take the run from those after it
	continues = ahead && run.isSequential && !run.isContinued && run.hasRecords()
	run.isContinued = run.isContinued || continues
	if r := c.readers[run.request.Name]; r != nil && finishes {
		// The last finished run stays, because the workers of a group read the same messages until one has taken them.
		if i := slices.IndexFunc(r.runs, func(other *Run) bool { return other.isFinished }); i >= 0 {
			c.remove(r.runs[i], context.Canceled)
		}
		run.isFinished, r.reached = true, run.Next
	}
	exceeds := c.memory > c.budget && !run.isAhead
	takesRoom := finishes && c.memory > c.budget/2
	if exceeds || takesRoom || !run.hasRecords() { // a repair or retention at the source changes such an answer
		c.remove(run, context.Canceled)
	}
	return 2 * run.request.MaxBytes, continues
}

// remove takes a run out of the cache, and ends its request with a cause. The caller holds mu.
func (c *Cache) remove(run *Run, cause error) {
	if run.cost == 0 {
		return
	}
	run.cancel(cause)
	c.memory, run.cost = c.memory-run.cost, 0
	r := c.readers[run.request.Name]
	r.runs = slices.DeleteFunc(r.runs, func(other *Run) bool { return other == run })
}

// expire removes the idle runs and readers.
func (c *Cache) expire() {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, limit := time.Now(), idleTime
	if c.memory > c.budget/4*3 {
		limit = crowdedIdleTime
	}
	for name, r := range c.readers {
		for _, run := range slices.Clone(r.runs) {
			// The requests to an absent source must not keep the readers of another one from their turn.
			isInTheWay := c.lacksRoom && !run.isDone() && now.Sub(run.requested) >= idleTime
			if isInTheWay {
				r.restsUntil, r.used = now.Add(crowdedIdleTime), now
			}
			if isInTheWay || now.Sub(run.used) >= limit {
				c.remove(run, context.Canceled)
			}
		}
		if len(r.runs) == 0 && now.Sub(r.used) >= idleTime {
			delete(c.readers, name)
		}
	}
	c.lacksRoom = false
	if len(c.readers) == 0 || c.closed {
		c.timer = nil
		return
	}
	c.timer.Reset(crowdedIdleTime / 4)
}

// Reset discards all runs. Call it when the role of the store changes: another master may use their offsets again.
func (c *Cache) Reset() {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range c.readers {
		for len(r.runs) > 0 {
			c.remove(r.runs[0], context.Canceled)
		}
	}
	clear(c.readers)
	for _, cancel := range c.sweeps {
		cancel()
	}
}

// Close discards all runs, and waits for their requests.
func (c *Cache) Close() {
	if c == nil {
		return
	}
	c.mu.Lock()
	c.closed = true
	if c.timer != nil {
		c.timer.Stop()
	}
	c.mu.Unlock()
	c.Reset()
	c.loads.Wait()
}
