//go:build linux

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
)

// consumer pulls, and checks the suggestion of each pull before the next one.
type consumer struct {
	run   *run
	req   getmessage.Request
	batch getmessage.Batch
	// suggestion of the last pull for the record at req.Offset: 1 is hot, 0 cold, -1 none.
	suggestion int
	sum        byte
}

func (r *run) consumer(group string, queue int32, at int64) *consumer {
	c := &consumer{run: r, req: getmessage.Request{Group: group, Topic: topic, QueueID: queue, MaxMessages: 32}}
	c.jump(at)
	return c
}

func (c *consumer) jump(off int64) { c.req.Offset, c.suggestion = off, -1 }

// pull gets a batch, and reads the ends of its records, as a broker does that sends them.
func (c *consumer) pull(ctx context.Context) (took time.Duration, err error) {
	if err := c.check(); err != nil {
		return 0, err
	}
	began := time.Now()
	if err := c.run.store.Get(ctx, &c.req, &c.batch); err != nil {
		return 0, err
	}
	took = time.Since(began)
	off := c.req.Offset
	for _, v := range c.batch.Records() {
		if v.QueueOffset() < off || v.QueueID() != c.req.QueueID {
			return 0, fmt.Errorf("%s: pull at %d of queue %d returned message %d of queue %d", c.req.Group, off, c.req.QueueID, v.QueueOffset(), v.QueueID())
		}
		off = v.QueueOffset() + 1
		raw := v.Raw()
		c.sum += raw[0] + raw[len(raw)-1]
	}
	c.req.Offset, c.suggestion = c.batch.NextOffset, 1
	if c.batch.Decision.SuggestSlave {
		c.suggestion = 0
	}
	return took, nil
}

// check compares the last suggestion with the residency of the next record.
func (c *consumer) check() error {
	if c.suggestion < 0 {
		return nil
	}
	match := func(int64) bool { return true }
	if c.req.Filter != nil {
		match = c.req.Filter.MatchEntry
	}
	next, ok := c.run.index.next(c.req.QueueID, c.req.Offset, match)
	if !ok {
		return nil
	}
	share, err := c.run.index.resident(next.Offset, int64(next.Size))
	if err != nil {
		return err
	}
	resident := 0
	if share == 1 {
		resident = 1
	}
	c.run.suggestions[c.run.phase.Load()][c.suggestion][resident].Add(1)
	return nil
}

// produce appends a message to each queue 500 times a second.
func (r *run) produce(ctx context.Context) error {
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	for off := r.first; ctx.Err() == nil; off++ {
		<-tick.C
		ms := newMessages(off, 1)
		all, err := r.store.Put(ctx, warmlog.PutOptions{}, ms...)
		if err != nil {
			return err
		}
		for i, a := range all {
			r.index.add(ms[i], a)
		}
	}
	return nil
}

// consumeTail pulls new messages.
func (r *run) consumeTail(ctx context.Context) error {
	c := r.consumer("tail", 0, r.first)
	defer c.batch.Release()
	for {
		// Not Pull: the wait is no part of the measured time.
		woken := make(chan struct{})
		cancel := r.store.Register(&c.req, time.Time{}, func(getmessage.Woken) { close(woken) })
		select {
		case <-woken:
		case <-ctx.Done():
			cancel()
			return ctx.Err()
		}
		took, err := c.pull(ctx)
		if err != nil {
			return err
		}
		if len(c.batch.Records()) > 0 {
			r.mu.Lock()
			r.latencies = append(r.latencies, took)
			r.mu.Unlock()
		}
	}
}

// consumeRecent steps back a little, and reads up to the end again.
func (r *run) consumeRecent(ctx context.Context) error {
	c := r.consumer("recent", 0, 0)
	defer c.batch.Release()
	for ctx.Err() == nil {
		c.jump(max(r.first, r.index.end(0)-rand.Int64N(tailBytes/2/queues/1000)))
		for range 8 {
			if _, err := c.pull(ctx); err != nil {
				return err
			}
		}
		time.Sleep(time.Millisecond)
	}
	return nil
}

// pause waits while only the consumers near the end are busy.
func (r *run) pause(ctx context.Context) {
	for r.phase.Load() == tailAlone && ctx.Err() == nil {
		time.Sleep(time.Millisecond)
	}
}

// replay reads the first n queues in turn from an offset to their ends, and then all of them again and again. Two
// groups that read the same part of the log would load it for each other, so they begin at different offsets.
func (r *run) replay(ctx context.Context, group string, n int, off int64, filter getmessage.Filter) error {
	all := make([]*consumer, n)
	for q := range all {
		all[q] = r.consumer(group, int32(q), off)
		all[q].req.Filter = filter
		defer all[q].batch.Release()
	}
	for i := 0; ctx.Err() == nil; i++ {
		c := all[i%n]
		r.pause(ctx)
		if _, err := c.pull(ctx); err != nil {
			return err
		}
		r.replayed.Add(c.batch.Bytes)
		if c.batch.NextOffset >= c.batch.MaxOffset {
			c.jump(0)
		}
	}
	return nil
}

// consumeRandom makes two pulls at each of many random places.
func (r *run) consumeRandom(ctx context.Context) error {
	c := r.consumer("random", 1, 0)
	defer c.batch.Release()
	for ctx.Err() == nil {
		r.pause(ctx)
		c.jump(rand.Int64N(r.index.end(1)))
		for range 2 {
			if _, err := c.pull(ctx); err != nil {
				return err
			}
		}
		time.Sleep(time.Millisecond)
	}
	return nil
}
