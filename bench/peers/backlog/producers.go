package main

import (
	"cmp"
	"context"
	crand "crypto/rand"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// The number of sends that may wait for their answers.
const (
	fillInFlight = 256
	// A row hardly reaches its limit. With a low one, a stall of one topic would also delay the sends to all others.
	rowInFlight = 8192
)

// producers send to random queues of all topics, on one connection.
type producers struct {
	client client
	topics []string
	body   []byte       // of all messages, which no system compresses
	sent   atomic.Int64 // acknowledged messages
}

func newProducers(c client, s shape) *producers {
	p := &producers{client: c, topics: topicNames(s.topics), body: make([]byte, s.body)}
	_, _ = crand.Read(p.body) // never fails
	return p
}

func (p *producers) send(ctx context.Context, topic string, queue int) error {
	if err := p.client.send(ctx, topic, queue, p.body); err != nil {
		return fmt.Errorf("send to queue %d of %s: %w", queue, topic, err)
	}
	p.sent.Add(1)
	return nil
}

// pace sends a number of messages a second for as long as more returns true, and waits for their answers. more gets the
// number of a send and the time at which it is due. done is called concurrently, after each answer.
//
// The schedule does not move if the broker stalls. So a stall counts for each send that it delays, and not only for
// those in flight.
func (p *producers) pace(
	ctx context.Context, rate, inFlight int, more func(n int, due time.Time) bool, done func(due time.Time),
) error {
	senders, sending := errgroup.WithContext(ctx)
	senders.SetLimit(inFlight)
	began := time.Now()
	for n := 0; sending.Err() == nil; n++ {
		due := began.Add(time.Duration(n) * time.Second / time.Duration(rate))
		time.Sleep(time.Until(due))
		if !more(n, due) {
			break
		}
		senders.Go(func() error {
			if err := p.send(sending, p.topics[rand.IntN(len(p.topics))], rand.IntN(queues)); err != nil {
				return err
			}
			done(due)
			return nil
		})
	}
	return cmp.Or(senders.Wait(), ctx.Err())
}

// during sends at a rate, first for the lead and then while work runs. It returns the sorted times of the sends that
// were due during the work, from that moment to their answer. That includes answers that arrive after the work.
func (p *producers) during(
	ctx context.Context, rate int, lead time.Duration, work func(context.Context) error,
) ([]time.Duration, error) {
	var (
		began, ended atomic.Pointer[time.Time]
		mu           sync.Mutex
		times        []time.Duration
	)
	isBefore := func(due time.Time, limit *time.Time) bool { return limit == nil || due.Before(*limit) }
	more := func(_ int, due time.Time) bool { return isBefore(due, ended.Load()) }
	done := func(due time.Time) {
		took := time.Since(due)
		if !isBefore(due, began.Load()) {
			mu.Lock()
			defer mu.Unlock()
			times = append(times, took)
		}
	}
	both, ctx := errgroup.WithContext(ctx)
	both.Go(func() error { return p.pace(ctx, rate, rowInFlight, more, done) })
	both.Go(func() error {
		if err := sleep(ctx, lead); err != nil {
			return err
		}
		began.Store(new(time.Now()))
		err := work(ctx)
		ended.Store(new(time.Now()))
		return err
	})
	err := both.Wait()
	slices.Sort(times)
	return times, err
}

// sleep waits for a time, or returns the error of the context.
func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
