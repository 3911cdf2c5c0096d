package endtoend

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/testing/backlog"
	"github.com/warmlog/warmlog/message"
)

const (
	bodyBytes = 1024
	sendConns = 4
	inFlight  = 64 // sends; each has a producer
)

// load describes the clients.
type load struct {
	queues    int
	rate      int  // messages a second; 0: each producer sends as soon as it has an answer
	sendsOnly bool // otherwise a group has a long poll at the end of each queue
}

func newProducers() []*backlog.Producer {
	const keys = 1 << 17 // of each producer, before they repeat
	all := make([]*backlog.Producer, inFlight)
	for i := range all {
		all[i] = backlog.NewProducer(backlog.Shape{Queues: 1, Body: bodyBytes}, true, keys, byte(i))
	}
	return all
}

// sample is the result of one or more phases.
type sample struct {
	messages           int64 // that were acknowledged in it
	elapsed, processor time.Duration
	// sends and deliveries have the latencies of all messages that were due in it, however late they arrived.
	sends, deliveries []time.Duration
}

func (s *sample) add(other sample) {
	s.messages += other.messages
	s.elapsed += other.elapsed
	s.processor += other.processor
	s.sends = append(s.sends, other.sends...)
	s.deliveries = append(s.deliveries, other.deliveries...)
}

// broker is the part of [backlog.Remote] that traffic uses.
type broker interface {
	SendAs(ctx context.Context, producer int, m *message.Message) error
	End(ctx context.Context, queue int32) (int64, error)
	Consume(ctx context.Context, group string, queue int32, offset int64, use func(*message.View)) error
}

// traffic is one run of a load. Its times count from began.
type traffic struct {
	load
	broker        broker
	producers     []*backlog.Producer
	processorTime func() time.Duration // of the brokers
	patience      time.Duration        // for the last answers and deliveries

	began time.Time
	// id begins each body, before the time at which the message was due. RocketMQ dispatches in the background, so the
	// group can receive messages that were sent before the run.
	id               uint64
	next             atomic.Int64 // with a rate, the number of the next message
	acked, delivered tally
	stopped          atomic.Bool
	sending          atomic.Int64 // producers that have not stopped
}

// tally counts messages. Its sum of their due times reveals a lost message that a duplicate would make up for.
type tally struct{ count, sum atomic.Int64 }

func (t *tally) add(due time.Duration) {
	t.sum.Add(int64(due))
	t.count.Add(1)
}

// arrival is the answer to a send, or a delivery.
type arrival struct{ due, at time.Duration }

func (tr *traffic) now() time.Duration { return time.Since(tr.began) }

// run sends for a lead-in and a phase, and waits for all answers and deliveries. It fails if a send or a pull fails, or
// if a message is not delivered exactly once.
func (tr *traffic) run(ctx context.Context, leadIn, length time.Duration) (sample, error) {
	var ends []int64
	for queue := 0; queue < tr.queues && !tr.sendsOnly; queue++ {
		end, err := tr.broker.End(ctx, int32(queue))
		if err != nil {
			return sample{}, fmt.Errorf("end of queue %d: %w", queue, err)
		}
		ends = append(ends, end)
	}
	ctx, fail := context.WithCancelCause(ctx)
	var running sync.WaitGroup
	stop := func() {
		fail(nil)
		running.Wait()
	}
	defer stop()

	tr.began, tr.id = time.Now(), rand.Uint64()
	answers, deliveries := make([][]arrival, len(tr.producers)), make([][]arrival, len(ends))
	for queue, end := range ends {
		running.Go(func() { fail(tr.consume(ctx, int32(queue), end, &deliveries[queue])) })
	}
	tr.sending.Store(int64(len(tr.producers)))
	for i := range tr.producers {
		running.Go(func() {
			defer tr.sending.Add(-1)
			if err := tr.produce(ctx, i, &answers[i]); err != nil {
				fail(err)
			}
		})
	}
	sleep(ctx, leadIn)
	from, s := tr.measure(ctx, length)
	if err := tr.finish(ctx); err != nil {
		return sample{}, err
	}
	stop()
	s.sends, s.deliveries = latencies(answers, from, from+s.elapsed), latencies(deliveries, from, from+s.elapsed)
	return s, nil
}

func (tr *traffic) produce(ctx context.Context, producer int, answers *[]arrival) error {
	queues := rand.New(rand.NewPCG(uint64(producer), 0))
	for !tr.stopped.Load() {
		due := tr.now()
		if tr.rate > 0 {
			due = time.Duration(tr.next.Add(1)-1) * time.Second / time.Duration(tr.rate)
			time.Sleep(due - tr.now())
		}
		m := tr.producers[producer].Next()
		m.QueueID, m.BornTimestamp = queues.Int32N(int32(tr.queues)), tr.began.Add(due).UnixMilli()
		binary.BigEndian.PutUint64(m.Body, tr.id)
		binary.BigEndian.PutUint64(m.Body[8:], uint64(due))
		if err := tr.broker.SendAs(ctx, producer, m); err != nil {
			return fmt.Errorf("send to queue %d: %w", m.QueueID, err)
		}
		*answers = append(*answers, arrival{due, tr.now()})
		tr.acked.add(due)
	}
	return nil
}

// consume returns only with an error, at the latest that of the context.
func (tr *traffic) consume(ctx context.Context, queue int32, offset int64, deliveries *[]arrival) error {
	err := tr.broker.Consume(ctx, "tail", queue, offset, func(record *message.View) {
		if body := record.Body(); len(body) == bodyBytes && binary.BigEndian.Uint64(body) == tr.id {
			due := time.Duration(binary.BigEndian.Uint64(body[8:]))
			*deliveries = append(*deliveries, arrival{due, tr.now()})
			tr.delivered.add(due)
		}
	})
	return fmt.Errorf("pull from queue %d: %w", queue, err)
}

// measure counts messages and processor time for a phase, which lasts until it has at least one message.
func (tr *traffic) measure(ctx context.Context, length time.Duration) (from time.Duration, s sample) {
	from, used, acked := tr.now(), tr.processorTime(), tr.acked.count.Load()
	sleep(ctx, length)
	tr.await(ctx, func() bool { return tr.acked.count.Load() > acked })
	return from, sample{
		messages: tr.acked.count.Load() - acked, processor: tr.processorTime() - used, elapsed: tr.now() - from,
	}
}

// finish stops the producers, and checks that the group receives the acknowledged messages.
func (tr *traffic) finish(ctx context.Context) error {
	tr.stopped.Store(true)
	complete := tr.await(ctx, func() bool {
		return tr.sending.Load() == 0 && (tr.sendsOnly || tr.delivered.count.Load() >= tr.acked.count.Load())
	})
	acked, delivered := tr.acked.count.Load(), tr.delivered.count.Load()
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case tr.sending.Load() > 0:
		return fmt.Errorf("%d sends have no answer after %v", tr.sending.Load(), tr.patience)
	case !complete:
		return fmt.Errorf("%d of %d messages are not delivered after %v", acked-delivered, acked, tr.patience)
	case !tr.sendsOnly && (delivered != acked || tr.delivered.sum.Load() != tr.acked.sum.Load()):
		return fmt.Errorf("the %d delivered messages are not the %d acknowledged ones", delivered, acked)
	}
	return nil
}

// await reports whether a condition has become true before the end of the patience or of the context.
func (tr *traffic) await(ctx context.Context, condition func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, tr.patience)
	defer cancel()
	for !condition() {
		if ctx.Err() != nil {
			return false
		}
		sleep(ctx, time.Millisecond)
	}
	return true
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// latencies returns those of the messages that were due in a span of time.
func latencies(arrivals [][]arrival, from, to time.Duration) (all []time.Duration) {
	for _, a := range slices.Concat(arrivals...) {
		if from <= a.due && a.due < to {
			all = append(all, a.at-a.due)
		}
	}
	return all
}
