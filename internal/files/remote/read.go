package remote

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/readahead"
)

const (
	// Patience is how long a reader waits for the source. With the read of its own disk, it takes less than a second.
	Patience = 700 * time.Millisecond
	// Rest is how long a reader uses its own disk after the source has failed it.
	Rest = time.Second
	// retryDelay is how long a reader of expired messages waits once the source has stalled. It can only ask again, and
	// must neither spin nor hold up its other queues.
	retryDelay = 10 * time.Millisecond
	// retryShare is added for each reader, so that the attempts of many take a small share of a processor.
	retryShare = 100 * time.Microsecond
	// logInterval is the least time between two failures in the log.
	logInterval = time.Minute
)

// Want is what a reader needs next.
type Want struct {
	Name
	Offset, End int64 // see Request
	Physical    int64 // of the record at Offset, or Expired
	Filter      readahead.Filter
	FirstOnly   bool // see Request; only with Expired
	// Impatient is set for a reader that has other queues, and waits for expired messages with [Cache.Prefetch].
	Impatient bool
	// More is 0 unless the reader adds to a batch that has records. It is the bytes for which that batch has room.
	More int

	// Missed is set by [Cache.Read] if the message was not requested before the reader needed it.
	Missed bool
}

// returnsLater reports whether the reader rather reads other queues than wait for the source. A reader of a backlog
// always waits, because it has to learn whether to use its own disk.
func (w *Want) returnsLater() bool {
	return w.Impatient && w.Physical == Expired && !w.FirstOnly && w.More == 0
}

// Offers reports whether the source should supply a reader's record at a physical offset, which can be [Expired].
func (c *Cache) Offers(ctx context.Context, name Name, physical int64) bool {
	if c == nil {
		return false
	}
	if physical == Expired {
		_, ok := c.Oldest(ctx, name)
		return ok
	}
	if source := c.source.Load(); source == nil || !(*source).Has(name, physical) {
		return false
	}
	_, _, ok := c.store.Floor(ctx, name.Topic, name.QueueID)
	return ok && !c.rests(name)
}

// Oldest is [Store.Oldest].
func (c *Cache) Oldest(ctx context.Context, name Name) (first int64, ok bool) {
	if c == nil || c.source.Load() == nil {
		return 0, false
	}
	return c.store.Oldest(ctx, name.Topic, name.QueueID)
}

func (c *Cache) rests(name Name) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := c.readers[name]
	return r != nil && time.Now().Before(r.restsUntil)
}

// Holds reports whether a reader's message at a queue offset has arrived or is requested.
func (c *Cache) Holds(name Name, offset int64) bool {
	if c == nil || !c.isUsed.Load() {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	r := c.readers[name]
	return r != nil && slices.ContainsFunc(r.runs, func(run *Run) bool { return run.covers(offset) })
}

// errNoRun is the error of a reader whose run is gone, and that does not know the place of its record. An impatient
// reader also gets it if its run has no room, and one that wants more if it should not wait for that.
var errNoRun = errors.New("the message is not requested")

// Unknown stands for the physical offset of a record that the cache holds: see [Cache.Holds].
const Unknown = -2

// Read returns the run with a reader's next message. It waits for it for at most [Patience]. After an error the caller
// reads its own disk, or repeats the call if the message has expired there. Call [Cache.Leave] after a success.
func (c *Cache) Read(ctx context.Context, w *Want) (*Run, error) {
	floor, g, ok := c.store.Floor(ctx, w.Topic, w.QueueID)
	if !ok {
		return nil, errNoRun
	}
	run := c.enter(w, floor, g)
	if run == nil {
		return nil, errNoRun
	}
	isExpired, patience, answers := w.Physical == Expired, c.patience(w, run), c.answers.Load()
	switch arrived := await(ctx, run, patience); {
	case ctx.Err() != nil:
		c.postpone(run)
		return nil, ctx.Err()
	case !arrived && patience == 0:
		return nil, ErrLate
	case !arrived && w.FirstOnly:
		c.suspect(run, answers)
		c.postpone(run)
		return nil, ErrLate
	case !arrived:
		if patience == Patience {
			c.report(&run.request, ErrLate)
		}
		return nil, c.giveUp(w, run)
	case run.err == nil && (isExpired || run.hasRecords()):
		return run, nil
	}
	err := cmp.Or(run.err, errLacks)
	c.discard(w, run, err)
	switch {
	case w.FirstOnly && !errors.Is(err, ErrNoCopy):
		wake.Pause(ctx, Patience)
	case isExpired && !w.Impatient:
		wake.Pause(ctx, retryDelay)
	}
	return nil, err
}

// patience returns how long a reader waits for a run.
//
// An impatient reader waits only for two kinds of runs. One that is not parked would be lost otherwise. One that was
// requested ahead keeps the queues together in the log: see package turns. After one wait in vain, the reader waits for
// none of the runs that were requested before.
func (c *Cache) patience(w *Want, run *Run) time.Duration {
	switch isStalled := c.isStalled.Load(); {
	case w.Physical != Expired:
		return Patience
	case w.returnsLater() && (isStalled || run.isParked || c.wasLateSince(run.requested)):
		return 0
	case isStalled:
		return c.pace(w.Name)
	}
	return Patience
}

// pace returns the wait of a reader while the source has stalled. The wait only keeps the attempts in one queue apart.
// So a loop over many waiting queues waits once in each round, and soon reaches the queues with newer messages.
func (c *Cache) pace(name Name) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := c.readers[name]
	if r == nil {
		return retryDelay
	}
	interval := min(retryDelay+time.Duration(len(c.readers))*retryShare, Patience/2)
	wait := max(time.Until(r.retried.Add(interval)), 1)
	r.retried = time.Now().Add(wait)
	return wait
}

func (c *Cache) wasLateSince(t time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lastLate.After(t)
}

// await reports whether a run has arrived or failed in time.
func await(ctx context.Context, run *Run, patience time.Duration) bool {
	if run.isDone() || patience == 0 {
		return run.isDone()
	}
	timer := time.NewTimer(patience)
	defer timer.Stop()
	select {
	case <-run.done:
	case <-timer.C:
	case <-ctx.Done():
	}
	return run.isDone()
}

// report counts and logs a failure.
func (c *Cache) report(q *Request, err error) {
	count := c.failures.Add(1)
	last, now := c.logged.Load(), time.Now()
	isDue := last == nil || now.Sub(*last) >= logInterval
	if !isDue || !c.logged.CompareAndSwap(last, &now) {
		return
	}
	text := "a backlog is read from this node's disk, because a slave has not supplied it"
	if q.Physical == Expired {
		text = "a reader waits for expired messages, because the slave or archive that may have them is silent"
	}
	c.logger.Warn(text,
		"group", q.Group, "topic", q.Topic, "queue", q.QueueID, "offset", q.Offset, "error", err, "failures", count)
}

// giveUp ends the wait for a late run. A reader of expired messages has no other source, so its request goes on.
func (c *Cache) giveUp(w *Want, run *Run) error {
	if w.Physical != Expired {
		c.discard(w, run, ErrLate)
		return ErrLate
	}
	c.isStalled.Store(true)
	c.postpone(run)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastLate = time.Now()
	return ErrLate
}

// suspect follows a wait in vain for one of many requests, which may just have been in line. The source has stalled
// only if the count of answers is still the one from before the wait.
func (c *Cache) suspect(run *Run, answers int64) {
	if c.answers.Load() == answers && !c.isStalled.Swap(true) {
		c.report(&run.request, ErrLate)
	}
}

// postpone keeps a run for the reader's next call, if the budget allows.
func (c *Cache) postpone(run *Run) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.exceedsBudget(run) {
		c.remove(run, context.Canceled)
	}
}

// discard removes a run that has failed a reader, which then uses its own disk for a while.
func (c *Cache) discard(w *Want, run *Run, cause error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r := c.readers[w.Name]; r != nil && w.Physical != Expired {
		r.restsUntil = time.Now().Add(Rest)
	}
	c.remove(run, cause)
}
