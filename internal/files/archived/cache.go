package archived

import (
	"container/list"
	"context"
	"sync"
	"time"
)

const (
	// idleTime is how long an unused entry stays.
	idleTime = 30 * time.Second
	// A failure is the answer for retryPause, and corruption for corruptPause. So many readers make few requests.
	retryPause, corruptPause = 200 * time.Millisecond, 5 * time.Second
	// minEntries stay whatever their size is, so that a reader gets on with any budget.
	minEntries = 4
	// entryCost is about the memory of an entry without its value.
	entryCost = 320
)

// slot identifies a page, a footer or a block.
type slot struct {
	Ref
	block int64
}

// cache has the parts of objects that were used last, and those that are on their way. Without it, each pull would
// repeat a search of many requests, and the queues that share a block would each read it.
type cache[V *page | *footer | []byte] struct {
	budget int64

	mu      sync.Mutex
	entries map[slot]*entry[V]
	order   list.List // of the slots that have arrived, the last used one first
	bytes   int64
}

// entry is a value that may not have arrived yet.
type entry[V *page | *footer | []byte] struct {
	done  chan struct{} // closed when value and err are set
	value V
	err   error

	// cache.mu guards these.
	place *list.Element // nil until it has arrived
	cost  int64
	used  time.Time
}

// enter returns an entry. If it is new, the caller has to call complete for it.
func (c *cache[V]) enter(s slot) (e *entry[V], isNew bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch e = c.entries[s]; {
	case e == nil:
	case e.place == nil:
		return e, false
	case e.err == nil:
		e.used = time.Now()
		c.order.MoveToFront(e.place)
		return e, false
	case time.Since(e.used) < retryPause, isCorrupt(e.err) && time.Since(e.used) < corruptPause:
		return e, false
	default:
		c.removeLocked(s)
	}
	if c.entries == nil {
		c.entries = map[slot]*entry[V]{}
	}
	e = &entry[V]{done: make(chan struct{})}
	c.entries[s] = e
	return e, true
}

// has reports whether an entry has arrived or is on its way.
func (c *cache[V]) has(s slot) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.entries[s] != nil
}

// complete sets the result of a new entry, which takes cost bytes.
func (c *cache[V]) complete(s slot, value V, cost int64, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entries[s]
	e.value, e.err, e.cost, e.used, e.place = value, err, cost+entryCost, time.Now(), c.order.PushFront(s)
	close(e.done)
	for c.bytes += e.cost; c.bytes > c.budget && c.order.Len() > minEntries; {
		c.removeLocked(c.oldestLocked())
	}
}

func (c *cache[V]) oldestLocked() slot { return c.order.Back().Value.(slot) }

func (c *cache[V]) removeLocked(s slot) {
	c.bytes -= c.entries[s].cost
	c.order.Remove(c.entries[s].place)
	delete(c.entries, s)
}

func (c *cache[V]) forgetIdle() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.order.Len() > 0 && time.Since(c.entries[c.oldestLocked()].used) > idleTime {
		c.removeLocked(c.oldestLocked())
	}
}

func (c *cache[V]) size() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.bytes
}

// request returns the entry of an object, and loads it in the background if necessary.
func (c *cache[V]) request(client *Client, r Ref, load func() (_ V, cost int64, _ error)) *entry[V] {
	e, isNew := c.enter(slot{Ref: r})
	if isNew {
		client.background(func() {
			value, cost, err := load()
			c.complete(slot{Ref: r}, value, cost, err)
		})
	}
	return e
}

// await returns the value once it has arrived. One that has arrived is returned even if ctx has ended.
func (e *entry[V]) await(ctx context.Context, client *Client) (V, error) {
	select {
	case <-e.done:
		return e.value, e.err
	default:
	}
	select {
	case <-e.done:
		return e.value, e.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	case <-client.ctx.Done():
		return nil, client.ctx.Err()
	}
}
