package waiters_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/waiters"
	"github.com/warmlog/warmlog/message"
)

// These tests run in synctest bubbles, where time advances only when all goroutines are blocked. So a
// lost wake-up ends at the waiter's deadline, however slow the machine is.

// queue is a queue in memory. It calls its waiters when messages become visible.
type queue struct {
	topic   string
	waiters *waiters.Waiters

	mu       sync.Mutex
	min, max int64
	entries  []byte
	err      error // of reads
	// The entries from missingMin to missingMax are being rebuilt.
	missingMin, missingMax int64
	onBounds               func() // called by Bounds, if not nil
}

func (q *queue) Bounds(context.Context) (int64, int64, error) {
	if q.onBounds != nil {
		q.onBounds()
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.min, q.max, q.err
}

func (q *queue) Slice(off int64) ([]byte, getmessage.Ref, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	end := q.max
	if off < q.missingMin {
		end = q.missingMin
	}
	return q.entries[off*consumequeue.EntrySize : end*consumequeue.EntrySize], nil, q.err
}

func (q *queue) Available(off int64) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return off < q.missingMin || off >= q.missingMax
}

func (q *queue) FileEntries() int64                         { return 1000 }
func (q *queue) Rebuild(context.Context, int64, bool) error { return nil }
func (q *queue) Corruption(_ int64, err error) *message.CorruptionError {
	return &message.CorruptionError{Err: err}
}

// addVisible adds a message for each tag and calls Visible, as dispatch does.
func (q *queue) addVisible(tags ...string) {
	first, entries := q.add(tags...)
	q.waiters.Visible(q.topic, 0, first, entries)
}

// add adds a message for each tag and returns the offset of the first one and their entries.
func (q *queue) add(tags ...string) (first int64, entries []byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	first = q.max
	for _, tag := range tags {
		e := consumequeue.Entry{Offset: q.max * 100, Size: 100, TagCode: int64(message.JavaHash([]byte(tag)))}
		q.entries = e.AppendTo(q.entries)
		q.max++
	}
	return first, q.entries[first*consumequeue.EntrySize:]
}

// newQueues returns an empty queue for each topic, and their waiters.
func newQueues(t *testing.T, role getmessage.Role, topics ...string) (*waiters.Waiters, []*queue) {
	var all []*queue
	ws := waiters.New(func(topic string, id int32) getmessage.Queue {
		if i := slices.IndexFunc(all, func(q *queue) bool { return q.topic == topic && id == 0 }); i >= 0 {
			return all[i]
		}
		return nil
	}, func() getmessage.Role { return role })
	for _, topic := range topics {
		all = append(all, &queue{topic: topic, waiters: ws})
	}
	t.Cleanup(ws.Close)
	return ws, all
}

func at(q *queue, off int64) *getmessage.Request {
	return &getmessage.Request{Topic: q.topic, Offset: off}
}

// woken records the calls of callbacks.
type woken struct {
	mu  sync.Mutex
	all []string
}

// as returns a callback that records its calls with a name.
func (w *woken) as(name string) func(getmessage.Woken) {
	return func(got getmessage.Woken) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.all = append(w.all, fmt.Sprintf("%s %v %d", name, got.Cause, got.Offset))
	}
}

// take returns the calls since the last take, sorted, after all goroutines are blocked.
func (w *woken) take() []string {
	synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	all := w.all
	w.all = nil
	slices.Sort(all)
	return all
}

func (w *woken) want(t *testing.T, want ...string) {
	t.Helper()
	if got := w.take(); !slices.Equal(got, want) {
		t.Errorf("woken %q, want %q", got, want)
	}
}

// A message that becomes visible wakes the waiters whose tag matches.
func TestMessagesWakeMatchingWaiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ws, queues := newQueues(t, getmessage.Master, "a")
		q, got := queues[0], &woken{}
		for _, tag := range []string{"red", "green", "red || blue"} {
			req := at(q, 0)
			req.Filter = getmessage.NewTagFilter(tag, false)
			ws.Register(req, time.Now().Add(time.Minute), got.as(tag))
		}
		q.addVisible("yellow", "white")
		got.want(t)
		q.addVisible("white", "blue", "blue")
		got.want(t, "red || blue arrived 3")
		req := at(q, 5)
		req.Filter = getmessage.NewTagFilter("green", false)
		ws.Register(req, time.Now().Add(time.Second), got.as("brief"))
		q.addVisible("white")
		got.want(t)
		time.Sleep(time.Second + 20*time.Millisecond)
		got.want(t, "brief timed-out 6")
		q.addVisible("red", "green")
		got.want(t, "green arrived 7", "red arrived 6")
		// A pull has not seen this message yet.
		ws.Register(req, time.Time{}, got.as("late"))
		got.want(t, "late arrived 5")
	})
}

// A message that becomes visible during Register does not hide an earlier one.
func TestRegisterDoesNotSkipMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ws, queues := newQueues(t, getmessage.Master, "a")
		q, got := queues[0], &woken{}
		q.add("red")
		q.onBounds = func() { q.addVisible("white", "red") }
		req := at(q, 0)
		req.Filter = getmessage.NewTagFilter("red", false)
		ws.Register(req, time.Time{}, got.as("x"))
		got.want(t, "x arrived 0")
	})
}

// A request for an offset that no message can arrive at is answered at once.
func TestOffsetsWithoutAMessageToComeAreAnsweredAtOnce(t *testing.T) {
	for _, c := range []struct {
		role            getmessage.Role
		min, max, ask   int64
		want            string
		unknown, failed bool
	}{
		{getmessage.Master, 0, 5, 5, "", false, false},
		{getmessage.Master, 0, 5, 4, "x arrived 4", false, false},
		{getmessage.Master, 2, 5, 1, "x changed 1", false, false},
		{getmessage.Master, 0, 5, 6, "x changed 6", false, false},
		{getmessage.Master, 0, 5, math.MaxInt64, "x changed 9223372036854775807", false, false},
		{getmessage.Master, 0, 5, math.MinInt64, "x changed -9223372036854775808", false, false},
		{getmessage.Master, 5, 5, 5, "", false, false},
		{getmessage.Master, 0, 0, 0, "", false, false},
		{getmessage.Master, 0, 0, 1, "x changed 1", false, false},
		{getmessage.Master, 0, 0, 0, "", true, false},
		{getmessage.Master, 0, 0, 7, "x changed 7", true, false},
		{getmessage.Master, 0, 5, 5, "x changed 5", false, true},
		{getmessage.Slave, 0, 5, 5, "", false, false},
		{getmessage.Slave, 0, 5, 9, "", false, false},
		{getmessage.Slave, 0, 5, math.MaxInt64, "", false, false},
		{getmessage.Slave, 2, 5, 1, "x changed 1", false, false},
		{getmessage.Slave, 0, 0, 7, "", false, false},
		{getmessage.Slave, 0, 0, 7, "", true, false},
	} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ws, queues := newQueues(t, c.role, "a")
				q, got := queues[0], &woken{}
				q.add(make([]string, c.max)...)
				q.min = c.min
				if c.failed {
					q.err = errors.New("broken")
				}
				req := at(q, c.ask)
				if c.unknown {
					req.Topic = "other"
				}
				cancel := ws.Register(req, time.Time{}, got.as("x"))
				if c.want == "" {
					got.want(t)
					if ws.Len() != 1 || !cancel() || !cancel() || ws.Len() > 0 {
						t.Error("no waiter, or it cannot be cancelled")
					}
				} else {
					got.want(t, c.want)
					if cancel() {
						t.Error("cancelled after it was called")
					}
				}
				for _, bad := range []getmessage.Request{{}, {Topic: "a", QueueID: -1}, {QueueID: math.MinInt32, Offset: math.MinInt64}} {
					ws.Register(&bad, time.Time{}, got.as("bad"))
					got.want(t, fmt.Sprintf("bad changed %d", bad.Offset))
				}
			})
		})
	}
}

// A slave's waiters above the end of their queue wake in the order of their offsets.
func TestSlavesWaitAboveTheEndOfTheQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ws, queues := newQueues(t, getmessage.Slave, "a")
		q, got := queues[0], &woken{}
		for _, off := range rand.New(rand.NewPCG(1, 2)).Perm(100) {
			req := at(q, int64(off))
			if off%10 == 0 {
				req.Filter = getmessage.NewTagFilter("red", false)
			}
			ws.Register(req, time.Time{}, got.as(fmt.Sprint(off)))
		}
		for n := range 100 {
			q.addVisible("white")
			if n%10 == 0 {
				got.want(t)
			} else {
				got.want(t, fmt.Sprintf("%d arrived %d", n, n))
			}
		}
		q.addVisible("red")
		if all := got.take(); len(all) != 10 || ws.Len() > 0 {
			t.Errorf("%q", all)
		}
	})
}

// A waiter for an offset that is being rebuilt sleeps until Wake, while other messages become visible.
func TestWaitersSleepDuringARebuild(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ws, queues := newQueues(t, getmessage.Master, "a")
		q, got := queues[0], &woken{}
		q.add("red", "red", "red", "red", "red")
		q.missingMin, q.missingMax = 2, 4
		green := at(q, 2)
		green.Filter = getmessage.NewTagFilter("green", false)
		ws.Register(green, time.Now().Add(time.Second), got.as("limited"))
		ws.Register(green, time.Time{}, got.as("green"))
		ws.Register(at(q, 3), time.Time{}, got.as("any"))
		ws.Register(at(q, 4), time.Time{}, got.as("rebuilt"))
		got.want(t, "rebuilt arrived 4")
		q.addVisible("red", "green")
		got.want(t)
		time.Sleep(time.Second)
		got.want(t, "limited timed-out 2")
		q.mu.Lock()
		q.missingMin, q.missingMax = 0, 0
		q.mu.Unlock()
		ws.Wake("a", 0, getmessage.Changed)
		got.want(t, "any changed 3", "green changed 2")
	})
}

// Callbacks are called within 10 ms after their deadlines, never before them.
func TestDeadlinesWakeWaitersInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const waiters = 2000
		ws, queues := newQueues(t, getmessage.Master, "a", "b", "c", "d")
		random := rand.New(rand.NewPCG(3, 4))
		var mu sync.Mutex
		var order []time.Duration
		begin := time.Now()
		cancelled := 0
		for n := range waiters {
			after := time.Duration(random.Int64N(int64(3*time.Second))) - time.Second
			cancel := ws.Register(at(queues[n%4], 0), begin.Add(after), func(w getmessage.Woken) {
				mu.Lock()
				defer mu.Unlock()
				order = append(order, after)
				if late := time.Since(begin) - max(after, 0); w.Cause != getmessage.TimedOut || late < 0 || late > 10*time.Millisecond {
					t.Errorf("%v: woken %v, %v after it", after, w.Cause, late)
				}
			})
			if n%5 == 0 && cancel() {
				cancelled++
			}
		}
		far := ws.Register(at(queues[0], 0), time.Unix(1<<60, 0), func(getmessage.Woken) { t.Error("called long before the deadline") })
		time.Sleep(time.Hour)
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		if len(order)+cancelled != waiters || !far() || ws.Len() != 0 {
			t.Errorf("%d woken, %d cancelled, %d left", len(order), cancelled, ws.Len())
		}
		for i := 1; i < len(order); i++ {
			if max(order[i], 0)+10*time.Millisecond < order[i-1] {
				t.Fatalf("%v before %v", order[i-1], order[i])
			}
		}
	})
}

// Wake reaches the waiters of one queue, WakeAll and Close all of them.
func TestWakeReachesOneQueueAndCloseAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ws, queues := newQueues(t, getmessage.Master, "a", "b")
		a, b, got := queues[0], queues[1], &woken{}
		filtered := at(a, 0)
		filtered.Filter = getmessage.NewTagFilter("red", false)
		ws.Register(filtered, time.Time{}, got.as("a"))
		ws.Register(at(b, 0), time.Now().Add(time.Second), got.as("b"))
		a.addVisible("white")
		ws.Wake("a", 0, getmessage.Deleted)
		ws.Wake("a", 1, getmessage.Deleted)
		got.want(t, "a deleted 0")
		ws.WakeAll(getmessage.Changed)
		got.want(t, "b changed 0")
		ws.Register(at(b, 0), time.Now().Add(time.Second), got.as("b"))
		ws.Close()
		got.want(t, "b closed 0")
		cancel := ws.Register(at(b, 0), time.Now().Add(time.Second), got.as("late"))
		got.want(t, "late closed 0")
		if cancel() {
			t.Error("cancelled after it was called")
		}
		if w := wait(ws, at(b, 0)); w.Cause != getmessage.Closed {
			t.Errorf("%+v", w)
		}
		ws.Close()
		time.Sleep(time.Hour)
		got.want(t)
	})
}

// registerAgain registers a waiter after each wake-up. The callback of the last one, which is registered
// after Close, waits for released.
func registerAgain(ws *waiters.Waiters, q *queue, released <-chan struct{}, w getmessage.Woken) {
	ws.Register(at(q, 1), time.Time{}, func(next getmessage.Woken) {
		if w.Cause == getmessage.Closed {
			<-released
		} else {
			registerAgain(ws, q, released, next)
		}
	})
}

// Close waits for the callbacks of the waiters that were registered before it, and for no others.
func TestCloseWaitsForEarlierRegistrationsOnly(t *testing.T) {
	const count = 1000
	for _, c := range []struct {
		name string
		// callback is that of each waiter. A wait for released ends when Close has returned.
		callback func(ws *waiters.Waiters, q *queue, released <-chan struct{}, w getmessage.Woken)
	}{
		{"callbacks take time", func(*waiters.Waiters, *queue, <-chan struct{}, getmessage.Woken) {
			time.Sleep(time.Millisecond)
		}},
		{"callbacks register again", registerAgain},
		{"callbacks wait", func(ws *waiters.Waiters, q *queue, _ <-chan struct{}, w getmessage.Woken) {
			if w := wait(ws, at(q, 1)); w.Cause != getmessage.Closed {
				panic(fmt.Sprintf("%+v", w))
			}
		}},
	} {
		for _, woken := range []getmessage.Cause{getmessage.Arrived, getmessage.Closed} {
			t.Run(fmt.Sprintf("%s when %v", c.name, woken), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					ws, queues := newQueues(t, getmessage.Master, "a", "b")
					released := make(chan struct{})
					var returned atomic.Int32
					for n := range count {
						q := queues[n%2]
						ws.Register(at(q, 0), time.Time{}, func(w getmessage.Woken) {
							c.callback(ws, q, released, w)
							returned.Add(1)
						})
					}
					if woken == getmessage.Arrived {
						queues[0].addVisible("x")
						queues[1].addVisible("x")
					}
					ws.Close()
					if n := returned.Load(); n != count {
						t.Errorf("Close returned before %d callbacks", count-n)
					}
					close(released)
				})
			})
		}
	}
}

// wait registers a waiter without a deadline, and returns the argument of its callback.
func wait(ws *waiters.Waiters, req *getmessage.Request) getmessage.Woken {
	result := make(chan getmessage.Woken, 1)
	ws.Register(req, time.Time{}, func(w getmessage.Woken) { result <- w })
	return <-result
}
