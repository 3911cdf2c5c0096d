package backlog

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

// Broker is a store, a node or a server with the queues of [Topic].
type Broker interface {
	// Send returns when a message is acknowledged.
	Send(context.Context, *message.Message) error
	// End returns the offset of the next message of a queue.
	End(ctx context.Context, queue int32) (int64, error)
	// Consume passes the records of a queue to use, from an offset on. It waits at the end of the queue, and returns
	// after an error or the end of the context.
	Consume(ctx context.Context, group string, queue int32, offset int64, use func(*message.View)) error
}

// Load describes producers that send at a fixed rate, however late the answers are.
type Load struct {
	Shape
	Rate int // messages a second
}

// maxInFlight is the number of sends that may wait for an answer. Further ones are sent late.
const maxInFlight = 64

// traffic is a running load with a group at the tail. All times count from began.
type traffic struct {
	Load
	broker Broker
	began  time.Time
	id     uint64 // begins each body, before the number of the message; tells it from those of an earlier traffic

	next             atomic.Int64 // number of the next message
	acked, delivered timeline
	sendError        atomic.Pointer[error] // the first one

	stopped   atomic.Bool
	producers sync.WaitGroup
	consumers *crew
}

// timeline has the time of an event for each message, or 0 before the event.
type timeline []atomic.Int64

func (l timeline) at(i int) time.Duration { return time.Duration(l[i].Load()) }

// start begins to send, for a time at most. The caller must call stop.
func (l Load) start(t testing.TB, broker Broker, limit time.Duration) *traffic {
	t.Helper()
	tr := &traffic{Load: l, broker: broker, id: rand.Uint64(), consumers: newCrew(t)}
	n := tr.dueBefore(limit)
	tr.acked, tr.delivered = make(timeline, n), make(timeline, n)
	ends := make([]int64, l.Queues)
	for queue := range ends {
		var err error
		ends[queue], err = broker.End(t.Context(), int32(queue))
		storetest.Must(t, err)
	}
	producers := make([]*Producer, maxInFlight)
	for i := range producers {
		producers[i] = NewProducer(l.Shape, true, n, byte(i))
	}
	tr.began = time.Now()
	for queue, end := range ends {
		tr.consumers.start(func(ctx context.Context) error {
			return broker.Consume(ctx, "tail", int32(queue), end, tr.receive)
		})
	}
	for _, p := range producers {
		tr.producers.Go(func() { tr.produce(t.Context(), p) })
	}
	return tr
}

func (tr *traffic) now() time.Duration { return time.Since(tr.began) }

// due returns the time at which message i is to be sent.
func (l Load) due(i int) time.Duration { return time.Duration(i) * time.Second / time.Duration(l.Rate) }

// dueBefore returns the number of messages that are to be sent before a time.
func (l Load) dueBefore(d time.Duration) int {
	return int((d*time.Duration(l.Rate) + time.Second - 1) / time.Second)
}

func (tr *traffic) produce(ctx context.Context, p *Producer) {
	for !tr.stopped.Load() {
		i := int(tr.next.Add(1) - 1)
		if i >= len(tr.acked) {
			return
		}
		m := p.Next()
		m.QueueID = int32(i % tr.Queues)
		binary.BigEndian.PutUint64(m.Body, tr.id)
		binary.BigEndian.PutUint64(m.Body[8:], uint64(i))
		time.Sleep(tr.due(i) - tr.now())
		if err := tr.broker.Send(ctx, m); err != nil { // an overloaded broker may refuse messages
			tr.sendError.CompareAndSwap(nil, &err)
			continue
		}
		tr.acked[i].Store(int64(tr.now()))
	}
}

func (tr *traffic) receive(record *message.View) {
	if body := record.Body(); binary.BigEndian.Uint64(body) == tr.id {
		tr.delivered[binary.BigEndian.Uint64(body[8:])].Store(int64(tr.now()))
	}
}

// stop ends the traffic, once each acknowledged message is delivered.
func (tr *traffic) stop(t testing.TB) {
	t.Helper()
	defer tr.consumers.stop()
	tr.stopped.Store(true)
	waitfor.Return(t, "the last answers", tr.producers.Wait)
	if err := tr.sendError.Load(); err != nil {
		t.Log("first failed send:", *err)
	}
	acked := 0
	waitfor.Equal(t, "acknowledged messages that are not delivered", 0, func() (missing int) {
		acked = 0
		for i := range tr.acked {
			if tr.acked.at(i) > 0 {
				acked++
				if tr.delivered.at(i) == 0 && !t.Failed() {
					missing++
				}
			}
		}
		return missing
	})
	if acked == 0 && tr.sendError.Load() != nil {
		t.Error("all sends have failed")
	}
}

// phase is a span of time of a traffic.
type phase struct{ from, to time.Duration }

// latencies returns the sorted times from when each message of a phase was due until its event. An event after the
// phase, or none, counts as one at its end. So a stall is charged to the phase in which it began.
func (l Load) latencies(events timeline, p phase) (all []time.Duration) {
	for i := l.dueBefore(p.from); i < min(l.dueBefore(p.to), len(events)); i++ {
		at := events.at(i)
		if at == 0 || at > p.to {
			at = p.to
		}
		all = append(all, at-l.due(i))
	}
	slices.Sort(all)
	return all
}

// achieved returns the number of events in a phase, divided by that of the messages that were due in it.
func (l Load) achieved(events timeline, p phase) float64 {
	n := 0
	for i := range events {
		if at := events.at(i); p.from < at && at <= p.to {
			n++
		}
	}
	return float64(n) / (float64(l.Rate) * (p.to - p.from).Seconds())
}
