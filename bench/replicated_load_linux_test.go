package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/backlog"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/schedule"
)

const (
	replicatedBody = 1024
	putMessages    = 4
	receiptBytes   = 64 // that the floor copies for taking a job, and for acknowledging it
)

// replicatedCall is the call that the writers of a row repeat.
type replicatedCall int

const (
	callAppend      replicatedCall = iota
	callAppendAsync                // one goroutine keeps a message in flight for each writer
	callPut
	callPutAsync // is to callPut what callAppendAsync is to callAppend
	callSync     // puts a message without waiting, commits an offset, and waits for both
	callJob      // appends a job, takes one and acknowledges it
)

// messages returns the number of messages in a call.
func (c replicatedCall) messages() int {
	if c == callPut || c == callPutAsync {
		return putMessages
	}
	return 1
}

// replicatedLoad makes calls until it reaches a time or a number of calls. It returns the duration of each.
type replicatedLoad func(phase time.Duration, calls int) []time.Duration

func (r replicatedRow) queues() int {
	if r.keys {
		return 1000
	}
	return 8
}

// producer returns the source of a writer's messages. Without keys, a writer stays with one queue.
func (r replicatedRow) producer(writer int) func() *message.Message {
	if !r.keys {
		m := &message.Message{Topic: backlog.Topic, QueueID: int32(writer % r.queues())}
		m.Body = make([]byte, replicatedBody)
		return func() *message.Message { return m }
	}
	shape := backlog.Shape{Queues: r.queues(), Body: replicatedBody}
	p := backlog.NewProducer(shape, true, 2**replicatedLimit/r.writers, byte(writer))
	for range writer * r.queues() / r.writers { // spreads the writers over the queues
		p.Next()
	}
	return p.Next
}

// load returns the load for a master, and a function that frees its resources.
func (r replicatedRow) load(b *testing.B, master *node.Node) (run replicatedLoad, end func()) {
	ctx := context.Background()
	switch r.call {
	case callAppendAsync, callPutAsync:
		return r.asyncLoad(b, master), func() {}
	case callSync:
		return r.syncLoad(b, master), func() {}
	case callJob:
		return r.jobLoad(b, master)
	case callPut:
		return r.writersLoad(b, func(next func() *message.Message) func() error {
			batch := slices.Repeat([]*message.Message{next()}, putMessages)
			return func() error {
				_, err := master.Put(ctx, warmlog.PutOptions{}, batch...)
				return err
			}
		}), func() {}
	}
	return r.writersLoad(b, func(next func() *message.Message) func() error {
		return func() error {
			_, err := master.Append(ctx, next())
			return err
		}
	}), func() {}
}

// syncLoad returns a load whose writers each have a group, which advances by one with each of their messages.
func (r replicatedRow) syncLoad(b *testing.B, master *node.Node) replicatedLoad {
	ctx := context.Background()
	var groups atomic.Int32
	return r.writersLoad(b, func(next func() *message.Message) func() error {
		name, offset := fmt.Sprint("group", groups.Add(1)), int64(0)
		return func() error {
			m := next()
			if !master.PutAsync(ctx, warmlog.PutOptions{}, nil, m) {
				return errors.New("the message is refused")
			}
			offset++
			if err := master.Commit(m.Topic, name, m.QueueID, offset); err != nil {
				return err
			}
			return master.Sync(ctx)
		}
	})
}

func (r replicatedRow) jobLoad(b *testing.B, master *node.Node) (run replicatedLoad, end func()) {
	ctx := context.Background()
	scheduler, err := schedule.Open(master.Store(), schedule.Options{})
	check(b, err)
	workers, err := group.Open(scheduler, "workers", group.Options{Topics: []string{backlog.Topic}})
	check(b, err)
	return r.writersLoad(b, func(next func() *message.Message) func() error {
		var batch group.Batch
		return func() error {
			if _, err := master.Append(ctx, next()); err != nil {
				return err
			}
			if err := workers.Pull(ctx, 1, &batch); err != nil {
				return err
			}
			defer batch.Release()
			return workers.Ack(ctx, batch.Leases...)
		}
	}), func() { check(b, scheduler.Close()) }
}

// floorLoad returns the load that makes the floor wait for its slave as often as the row's call does.
func (r replicatedRow) floorLoad(b *testing.B, f *replicatedFloor) replicatedLoad {
	return r.writersLoad(b, func(next func() *message.Message) func() error {
		bodies := slices.Repeat(next().Body, r.call.messages())
		return func() error {
			f.append(bodies)
			if r.call == callJob {
				f.append(bodies[:receiptBytes])
				f.append(bodies[:receiptBytes])
			}
			return nil
		}
	})
}

// writersLoad returns a load with a goroutine for each writer. newCall returns the call of one writer.
func (r replicatedRow) writersLoad(
	b *testing.B, newCall func(next func() *message.Message) func() error,
) replicatedLoad {
	writers := make([]func() error, r.writers)
	for w := range writers {
		writers[w] = newCall(r.producer(w))
	}
	return func(phase time.Duration, calls int) []time.Duration {
		var running sync.WaitGroup
		var full atomic.Bool
		times, began := make([][]time.Duration, r.writers), time.Now()
		for w, call := range writers {
			running.Go(func() {
				var own []time.Duration
				defer func() { times[w] = own }()
				var from time.Duration
				for i := w; !full.Load(); i += r.writers {
					if r.rate > 0 {
						from = awaitTurn(began, min(time.Duration(i)*time.Second/time.Duration(r.rate), phase))
					}
					if from >= phase {
						return
					}
					if err := call(); err != nil {
						b.Error(err)
						return
					}
					now := time.Since(began)
					own, from = append(own, now-from), now
					if i >= calls {
						full.Store(true)
					}
				}
			})
		}
		running.Wait()
		return slices.Concat(times...)
	}
}

// awaitTurn sleeps until a call is due, and returns the time from which its latency counts. A call that an earlier one
// has delayed counts from when it was due. The lateness of the timer does not count.
func awaitTurn(began time.Time, due time.Duration) time.Duration {
	early := due - time.Since(began)
	if early <= 0 {
		return due
	}
	time.Sleep(early)
	return time.Since(began)
}

// asyncLoad returns a load of one goroutine, which appends the next message whenever a callback frees a slot.
func (r replicatedRow) asyncLoad(b *testing.B, master *node.Node) replicatedLoad {
	type slot struct {
		m     *message.Message
		sent  time.Time
		times []time.Duration
		done  func(parts.Appended, error)
		batch []*message.Message
		put   func([]warmlog.Appended, error)
	}
	free := make(chan *slot, r.writers)
	slots := make([]slot, r.writers)
	for w := range slots {
		s := &slots[w]
		s.m = r.producer(w)()
		s.done = func(_ parts.Appended, err error) {
			if err != nil && !b.Failed() {
				b.Error(err)
			}
			s.times = append(s.times, time.Since(s.sent))
			free <- s
		}
		s.batch = slices.Repeat([]*message.Message{s.m}, putMessages)
		s.put = func(_ []warmlog.Appended, err error) { s.done(parts.Appended{}, err) }
	}
	return func(phase time.Duration, calls int) (times []time.Duration) {
		for w := range slots {
			slots[w].times = nil
			free <- &slots[w]
		}
		began := time.Now()
		for now := began; calls > 0 && now.Sub(began) < phase; calls-- {
			s := <-free
			now = time.Now()
			s.sent = now
			if r.call == callPutAsync {
				master.PutAsync(context.Background(), warmlog.PutOptions{}, s.put, s.batch...)
			} else {
				parts.Of(master.Store()).AppendAsync(s.m, false, s.done)
			}
		}
		for range slots {
			times = append(times, (<-free).times...)
		}
		return times
	}
}
