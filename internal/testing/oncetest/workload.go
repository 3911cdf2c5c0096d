package oncetest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/message"
)

// Deduplication is the option for the stores of a workload. Its window forgets no key during a test.
var Deduplication = warmlog.Deduplication{Window: 24 * time.Hour, MaxBytes: 4 << 20}

// maxDoubtful is the number of appends that a workload remembers for retries.
const maxDoubtful = 48

// Resumption is the state of a workload that outlasts a process.
type Resumption struct {
	LastID   int
	Doubtful []Call // appends that a fault may have lost
}

// Workload makes random appends that compete for the same keys and ends. Its methods may be called concurrently.
type Workload struct {
	report func(Event)

	mu     sync.Mutex
	random *rand.Rand
	state  Resumption
	ends   map[queue]int64 // as last reported
	winner *Call           // the last append that was acknowledged at an expected end
}

// NewWorkload returns a workload that reports its events to a function, which it calls concurrently.
func NewWorkload(seed uint64, from Resumption, report func(Event)) *Workload {
	return &Workload{report: report, random: rand.New(rand.NewPCG(seed, 0)), state: from, ends: map[queue]int64{}}
}

// Term is a master from its Open or its promotion on.
type Term struct {
	number int
	store  *warmlog.Store
}

// Begin reports the log with which a term begins. No writer may use the store until it returns. It fails with
// [warmlog.ErrRole] if the role changes during the call.
func (w *Workload) Begin(number int, s *warmlog.Store) (*Term, error) {
	before := s.Replica().Term()
	log, err := readLog(s)
	if s.Replica().Term() != before {
		return nil, warmlog.ErrRole
	}
	if err != nil {
		return nil, err
	}
	w.report(Event{Found: &Found{Term: number}})
	for part := range slices.Chunk(log, 200) {
		w.report(Event{Found: &Found{number, part}})
	}
	return &Term{number, s}, nil
}

// chance returns a random number below n.
func (w *Workload) chance(n int) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.random.IntN(n)
}

// Step makes one random read, one Put, or two asynchronous appends, and waits for the results.
func (w *Workload) Step(t *Term) {
	switch w.chance(10) {
	case 0:
		w.read(t)
	case 1, 2:
		var answered sync.WaitGroup
		for range 2 {
			c := w.next(t, true)
			answered.Add(1)
			isFlushed := c.durability() == warmlog.Flushed
			parts.Of(t.store).AppendAsync(c.messages()[0], isFlushed, func(at parts.Appended, err error) {
				defer answered.Done()
				if at.Size == 0 {
					w.answer(c, nil, err)
				} else {
					w.answer(c, []warmlog.Appended{warmlog.Appended(at)}, err)
				}
			})
		}
		answered.Wait()
	case 3: // a producer that does not wait
		ctx, cancel := context.WithCancel(context.Background())
		w.put(endingContext{ctx, cancel}, t)
		cancel()
		w.put(ctx, t)
	default:
		w.put(context.Background(), t)
	}
}

// endingContext ends as soon as a call has found it alive. Unlike one that has ended before, it fails the call's wait.
type endingContext struct {
	context.Context
	end context.CancelFunc
}

func (c endingContext) Err() error {
	defer c.end()
	return c.Context.Err()
}

func (w *Workload) put(ctx context.Context, t *Term) {
	c := w.next(t, false)
	o := warmlog.PutOptions{Durability: c.durability(), ExpectedEnd: c.Expected}
	ms := c.messages()
	if c.IsBatchKey {
		o.UniqueKey, ms[0].UniqueKey = ms[0].UniqueKey, ""
	}
	places, err := t.store.Put(ctx, o, ms...)
	w.answer(c, places, err)
}

// next reports and returns the next call. An asynchronous one has one message and no expected end.
func (w *Workload) next(t *Term, isAsync bool) Call {
	w.mu.Lock()
	w.state.LastID++
	c, expected := w.inventLocked(), (*int64)(nil)
	if first := w.chooseRetryLocked(); first != nil {
		c.Topic, c.Messages, c.IsBatchKey = first.Topic, slices.Clone(first.Messages), first.IsBatchKey
		expected = first.Expected
	}
	c.Term = t.number
	switch {
	case isAsync:
		c.Messages, c.IsBatchKey = c.Messages[:1], false
	case expected != nil && w.random.IntN(4) > 0:
		c.Expected = expected
	default:
		w.varyLocked(&c)
	}
	w.mu.Unlock()
	w.report(Event{Call: &c})
	return c
}

// chooseRetryLocked returns the call that the next one repeats, or nil.
func (w *Workload) chooseRetryLocked() *Call {
	switch n, kind := len(w.state.Doubtful), w.random.IntN(8); {
	case kind < 2 && n > 0:
		return &w.state.Doubtful[w.random.IntN(n)]
	case kind == 2: // as if its answer was lost
		return w.winner
	}
	return nil
}

// varyLocked may give a call an expected end, and other queues. So some retries go to another queue.
func (w *Workload) varyLocked(c *Call) {
	if id := w.random.Int32N(queues); w.random.IntN(2) == 0 {
		for i := range c.Messages {
			c.Messages[i].Queue = id
		}
	}
	if w.random.IntN(2) == 0 {
		c.Expected = new(w.ends[queue{c.Topic, c.Messages[0].Queue}] + int64(w.random.IntN(8)/7))
	}
}

// inventLocked returns a new call. Most of its keys are close to its ID, so that concurrent calls share some.
func (w *Workload) inventLocked() Call {
	r, id := w.random, w.state.LastID
	c := Call{ID: id, Topic: fmt.Sprint(topicPrefix, r.IntN(2)), Flushed: r.IntN(8) == 0}
	if r.IntN(8) == 0 { // the store removes a new queue again if its first append writes nothing
		c.Topic = fmt.Sprint(topicPrefix, "from-", id/256*256)
	}
	for range 1 + r.IntN(2)*r.IntN(4) {
		m := Message{Queue: r.Int32N(queues)}
		if kind := r.IntN(8); kind == 0 {
			m.Key = fmt.Sprint("key-", r.IntN(id))
		} else if kind < 6 {
			m.Key = fmt.Sprint("key-", id+r.IntN(8))
		}
		c.Messages = append(c.Messages, m)
	}
	if c.IsBatchKey = c.Messages[0].Key != "" && r.IntN(2) == 0; c.IsBatchKey {
		for i := range c.Messages[1:] {
			c.Messages[1+i].Key = ""
		}
	}
	return c
}

func (c Call) messages() (all []*message.Message) {
	for i, m := range c.Messages {
		all = append(all, &message.Message{Topic: c.Topic, QueueID: m.Queue, UniqueKey: m.Key, Body: body(c.ID, i)})
	}
	return all
}

func (c Call) durability() warmlog.Durability {
	if c.Flushed {
		return warmlog.Flushed
	}
	return warmlog.StoreDefault
}

// answer reports the result of a call, as the documentation of [warmlog.Store.Put] explains it.
func (w *Workload) answer(c Call, places []warmlog.Appended, err error) {
	a := Answer{ID: c.ID}
	for _, p := range places {
		place := Place{p.QueueID, p.QueueOffset, p.PhysicalOffset, p.StoreTimestamp, p.Size}
		a.Places = append(a.Places, Placed{place, p.Duplicate})
	}
	switch conflict, isConflict := errors.AsType[*warmlog.ConflictError](err); {
	case err == nil:
		a.Outcome = Acknowledged
	case len(places) > 0:
		a.Outcome = Unconfirmed
	case isConflict:
		a.Outcome, a.End, a.Key = Conflict, conflict.End, conflict.UniqueKey
	case errors.Is(err, warmlog.ErrFailed):
		return
	default:
		a.Outcome, a.IsCanceled = Refused, errors.Is(err, context.Canceled)
	}
	w.report(Event{Answer: &a})
	w.learn(c, a)
}

// learn notes the ends that an answer shows, and whether its call needs a retry.
func (w *Workload) learn(c Call, a Answer) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range a.Places {
		if q := (queue{c.Topic, p.Queue}); !p.Duplicate {
			w.ends[q] = max(w.ends[q], p.Offset+1)
		}
	}
	switch doubtful := &w.state.Doubtful; {
	case a.Outcome == Conflict:
		w.ends[queue{c.Topic, c.Messages[0].Queue}] = a.End
	case a.Outcome == Acknowledged && c.Expected != nil:
		w.winner = &c
	case a.Outcome != Unconfirmed:
	case len(*doubtful) < maxDoubtful:
		*doubtful = append(*doubtful, c)
	default:
		(*doubtful)[w.random.IntN(maxDoubtful)] = c
	}
}

// read reports the newest message that a reader gets from a queue.
func (w *Workload) read(t *Term) {
	q := queue{fmt.Sprint(topicPrefix, w.chance(2)), int32(w.chance(queues))}
	_, end, err := t.store.QueueBounds(context.Background(), q.topic, q.id)
	if err != nil || end == 0 { // the queue is new, or the store is closed
		return
	}
	if got, err := readQueue(context.Background(), t.store, q, end-1, 1); err == nil && len(got) > 0 {
		w.report(Event{Read: &got[0]})
	}
}
