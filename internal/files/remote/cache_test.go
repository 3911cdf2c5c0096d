package remote_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

const (
	topic  = "orders"
	budget = 4 << 20
	// The queue has messages with bodies of 1 KiB, each stride bytes after the last one.
	messages, stride = 20_000, 2048
)

// record returns a message of a queue at a physical offset.
func record(queue int32, offset, physical int64) []byte {
	b := message.AppendRecord(nil, storetest.Message(topic, queue, offset, 1024), storetest.Host, false)
	message.Stamp(b, offset, physical, 1, false)
	return b
}

// world is the store and the source of a cache.
type world struct {
	floor, logMax int64
	delay         time.Duration
	change        func(*remote.Answer)
	requests      atomic.Int64
	cause         atomic.Pointer[error] // of the last request that was cancelled
}

func newCache(t testing.TB, w *world) *remote.Cache {
	if w.logMax == 0 {
		w.logMax = messages * stride
	}
	c := remote.New(w, slog.New(slog.DiscardHandler))
	c.SetSource(w)
	c.SetBudget(budget)
	t.Cleanup(c.Close)
	return c
}

func (w *world) Bounds() (low, high int64)   { return 0, w.logMax }
func (w *world) Has(remote.Name, int64) bool { return true }

func (w *world) Oldest(context.Context, string, int32) (int64, bool) { return 0, true }

func (w *world) Floor(context.Context, string, int32) (int64, *generation.Generation, bool) {
	return w.floor, nil, true
}

func (w *world) Fetch(ctx context.Context, r *remote.Request) (remote.Answer, error) {
	w.requests.Add(1)
	// Timers without a delay run in their callers, and crash the race detector if those run at once in one bubble: see
	// https://go.dev/issue/78156.
	if w.delay > 0 && !wake.Pause(ctx, w.delay) {
		w.cause.Store(new(context.Cause(ctx)))
		return remote.Answer{}, context.Cause(ctx)
	}
	a := remote.Answer{Next: r.Offset}
	for ; a.Next < r.End && len(a.Records) < r.MaxBytes-stride; a.Next++ {
		a.Records = append(a.Records, record(r.QueueID, a.Next, a.Next*stride)...)
	}
	if a.Records = slices.Clip(a.Records); w.change != nil {
		w.change(&a)
	}
	return a, nil
}

func want(group string, offset, physical int64) *remote.Want {
	name := remote.Name{Group: group, Topic: topic}
	return &remote.Want{Name: name, Offset: offset, End: messages, Physical: physical}
}

// step reads 32 messages, and returns the next offset.
func step(t *testing.T, c *remote.Cache, group string, offset int64) int64 {
	run, err := c.Read(t.Context(), want(group, offset, offset*stride))
	storetest.Must(t, err)
	storetest.Must(t, storetest.Check(&run.From(offset)[0].View, topic, 0, offset))
	next := min(offset+32, run.Next)
	c.Leave(t.Context(), run, *want(group, next, next*stride), true)
	return next
}

func TestWrongAnswersReachNoReader(t *testing.T) {
	one := func(b []byte) func(*remote.Answer) {
		return func(a *remote.Answer) { a.Records, a.Next = b, 11 }
	}
	size := len(record(0, 10, 0))
	for name, w := range map[string]*world{
		"changed bit":        {change: func(a *remote.Answer) { a.Records[size+500] ^= 1 }},
		"cut off":            {change: func(a *remote.Answer) { a.Records = a.Records[:len(a.Records)-1] }},
		"missing first":      {change: func(a *remote.Answer) { a.Records = a.Records[size:] }},
		"missing last":       {change: func(a *remote.Answer) { a.Next++ }},
		"beyond its own end": {change: func(a *remote.Answer) { a.Next-- }},
		"repeated":           {change: func(a *remote.Answer) { copy(a.Records[size:], a.Records[:size]) }},
		"beyond the queue":   {change: func(a *remote.Answer) { a.Next = math.MaxInt64 }},
		"empty":              {change: func(a *remote.Answer) { a.Records, a.Next = nil, 10 }},
		"expired there":      {change: func(a *remote.Answer) { *a = remote.Answer{First: 50} }},
		"corrupt there":      {change: func(a *remote.Answer) { *a = remote.Answer{Corrupt: &remote.Corruption{}} }},
		"other queue":        {change: one(record(1, 10, 10*stride))},
		"trimmed or deleted": {floor: 10*stride + 1},
		"not visible":        {logMax: 12 * stride},
	} {
		inBubble := func(t *testing.T) { // there the rest cannot end
			c, wanted := newCache(t, w), want("billing", 10, 10*stride)
			if run, err := c.Read(t.Context(), wanted); err == nil {
				t.Fatalf("the reader gets %d records", len(run.Records))
			}
			st := c.Stats()
			if st != (remote.Stats{Failures: 1}) || c.Offers(t.Context(), wanted.Name, wanted.Physical) {
				t.Errorf("%+v, or the reader asks again at once", st)
			}
		}
		t.Run(name, func(t *testing.T) { synctest.Test(t, inBubble) })
	}
}

func TestSequentialReaderWaitsOnlyAtItsStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{delay: 2 * time.Millisecond}
		c, waits := newCache(t, w), 0
		for offset := int64(0); offset < messages; time.Sleep(time.Millisecond) {
			began := time.Now()
			if offset = step(t, c, "billing", offset); time.Since(began) > 0 {
				waits++
			}
		}
		size := int64(len(record(0, messages, 0)))
		if st := c.Stats(); waits > 2 || st.Bytes > messages*size || w.requests.Load() > 30 {
			t.Errorf("%d waits, %d requests, %+v", waits, w.requests.Load(), st)
		}
	})
}

func TestSingleReadRequestsNothingAhead(t *testing.T) {
	w := &world{}
	c := newCache(t, w)
	step(t, c, "billing", 500)
	if c.Close(); w.requests.Load() != 1 {
		t.Errorf("%d requests", w.requests.Load())
	}
}

func TestMemoryStaysWithinTheBudgetAndIsReturned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCache(t, &world{})
		offsets := make([]int64, 400)
		for range 6 {
			for i := range offsets {
				offsets[i] = step(t, c, fmt.Sprint("group", i), offsets[i])
				if synctest.Wait(); c.Stats().Memory > budget*21/20 {
					t.Fatalf("%+v", c.Stats())
				}
			}
		}
		if time.Sleep(time.Minute); c.Stats().Memory != 0 {
			t.Errorf("without readers: %+v", c.Stats())
		}
	})
}

func TestReaderGivesUpOnALateBacklogWithinASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{delay: time.Hour}
		c, wanted, began := newCache(t, w), want("billing", 0, 0), time.Now()
		_, err := c.Read(t.Context(), wanted)
		synctest.Wait()
		if took := time.Since(began); !errors.Is(err, remote.ErrLate) || took >= time.Second {
			t.Errorf("%v after %v", err, took)
		}
		if cause := w.cause.Load(); cause == nil || !errors.Is(*cause, remote.ErrLate) {
			t.Error("the source does not learn that it was late")
		}
		offered := c.Offers(t.Context(), wanted.Name, 0)
		if time.Sleep(remote.Rest); offered || !c.Offers(t.Context(), wanted.Name, 0) {
			t.Error("the reader does not use its own disk for a while, and only for a while")
		}
	})
}

func TestExpiredMessagesArriveHoweverSlowTheSourceIs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{delay: time.Minute}
		c := newCache(t, w)
		_, err := c.Read(t.Context(), want("billing", 0, remote.Expired))
		for errors.Is(err, remote.ErrLate) {
			_, err = c.Read(t.Context(), want("billing", 0, remote.Expired))
		}
		if err != nil || w.requests.Load() != 1 {
			t.Errorf("%v after %d requests", err, w.requests.Load())
		}
	})
}

func TestStalledSourceHoldsUpALoopOverManyQueuesOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, began := newCache(t, &world{delay: time.Hour}), time.Now()
		for queue := range int32(20) {
			wanted := want("billing", 0, remote.Expired)
			wanted.QueueID = queue
			if _, err := c.Read(t.Context(), wanted); !errors.Is(err, remote.ErrLate) {
				t.Fatal(err)
			}
		}
		if took := time.Since(began); took >= time.Second {
			t.Errorf("the round takes %v", took)
		}
	})
}

func TestLoopWhoseFirstRoundsAreSlowStopsWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, offsets := newCache(t, &world{delay: 600 * time.Millisecond}), make([]int64, 20)
		var took time.Duration
		for range 6 { // the first round takes 12 s
			began := time.Now()
			for i, offset := range offsets {
				group := fmt.Sprint("group", i)
				run, err := c.Read(t.Context(), want(group, offset, offset*stride))
				storetest.Must(t, err)
				offsets[i] = run.Next
				c.Leave(t.Context(), run, *want(group, run.Next, run.Next*stride), true)
			}
			took = time.Since(began)
		}
		if took > time.Second {
			t.Errorf("the last round takes %v", took)
		}
	})
}

// The workers of a group read the same messages until one has taken them, and a large pull goes on into the next run.
func TestWorkersWithLargePullsRequestEachRunOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCache(t, &world{delay: 2 * time.Millisecond})
		c.SetBudget(5 * remote.MaxBytes) // two runs take less than half of it, and three take more
		for offset := int64(0); offset < messages; offset += 100 {
			for range 4 {
				for next := offset; next < offset+100; {
					run, err := c.Read(t.Context(), want("billing", next, next*stride))
					storetest.Must(t, err)
					next = min(offset+100, run.Next)
					c.Leave(t.Context(), run, *want("billing", next, next*stride), true)
				}
			}
		}
		if st := c.Stats(); st.Bytes > messages*int64(len(record(0, messages, 0))) {
			t.Errorf("%d bytes were fetched for %d messages", st.Bytes, messages)
		}
	})
}
