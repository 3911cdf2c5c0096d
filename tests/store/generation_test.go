package store_test

import (
	"context"
	"errors"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/allocs"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// eachPuller is eachReader, and also runs the test with a slave as the reader. settle brings the reader up to date.
func eachPuller(t *testing.T, test func(t *testing.T, writer, reader *warmlog.Store, settle func())) {
	eachReader(t, func(t *testing.T, _ context.Context, w, r *warmlog.Store) {
		test(t, w, r, func() { time.Sleep(2 * time.Second) })
	})
	t.Run("slave", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			w := storetest.Create(t, t.TempDir(), replicaOptions(warmlog.Written, getmessage.Master))
			r := storetest.Create(t, t.TempDir(), replicaOptions(warmlog.Written, getmessage.Slave))
			test(t, w, r, func() {
				if w.Replica().Term() > 1 && r.Stats().Written > keptEnd(t, w) {
					must(t, parts.Of(r).Truncate(t.Context(), keptEnd(t, w)))
				}
				must(t, parts.Of(r).ApplyDeletions(w.Deletions()))
				replicate(t, r, w, w.Stats().Written)
				must(t, r.Dispatch(t.Context()))
			})
		})
	})
}

// keptOrders is the number of messages of orders/0 that loseEnd keeps.
const keptOrders = 3

// keptEnd returns the physical offset at which loseEnd truncates.
func keptEnd(t *testing.T, s *warmlog.Store) int64 {
	physical, _, err := s.Locate(t.Context(), "orders", 0, keptOrders)
	must(t, err)
	return physical
}

// truncateMaster removes the end of a master's log, as a fail-over does.
func truncateMaster(t *testing.T, s *warmlog.Store, physical int64) {
	must(t, s.SetRole(t.Context(), getmessage.Slave))
	must(t, parts.Of(s).Truncate(t.Context(), physical))
	must(t, s.SetRole(t.Context(), getmessage.Master))
}

// loseEnd truncates orders/0, and returns its new end.
func loseEnd(t *testing.T, s *warmlog.Store) int64 {
	truncateMaster(t, s, keptEnd(t, s))
	return keptOrders
}

// deleteOrders deletes the topic orders, and returns the new end of its queues.
func deleteOrders(t *testing.T, s *warmlog.Store) int64 {
	must(t, s.DeleteTopic(t.Context(), "orders"))
	return 0
}

// puller is a caller's loop around a pull from orders/0. Each call returns the next batch.
type puller func(ctx context.Context, s *warmlog.Store) (*getmessage.Batch, error)

var pullers = map[string]func() puller{
	"request": func() puller {
		req := getmessage.Request{Topic: "orders"}
		return func(ctx context.Context, s *warmlog.Store) (*getmessage.Batch, error) {
			var b getmessage.Batch
			err := s.Pull(ctx, &req, &b)
			if err == nil {
				req.Offset = b.NextOffset
			}
			return &b, err
		}
	},
	"batch": func() puller {
		var b getmessage.Batch
		var next int64
		return func(ctx context.Context, s *warmlog.Store) (*getmessage.Batch, error) {
			reqs := []getmessage.Request{{Topic: "orders", Offset: next}, {Topic: "idle"}}
			_, err := s.PullAny(ctx, reqs, &b)
			if err == nil {
				next = b.NextOffset
			}
			return &b, err
		}
	},
	"get": func() puller {
		var b getmessage.Batch
		return func(ctx context.Context, s *warmlog.Store) (*getmessage.Batch, error) {
			for {
				from := b.NextOffset
				err := s.Get(ctx, &getmessage.Request{Topic: "orders", Offset: from}, &b)
				if err != nil || b.Status == getmessage.Found {
					return &b, err
				}
				if b.NextOffset == from {
					return &b, context.DeadlineExceeded
				}
			}
		}
	},
}

// receives pulls until a timeout, and wants exactly the messages between two offsets. A read-only store may repeat
// earlier ones after a truncation.
func (p puller) receives(t *testing.T, s *warmlog.Store, from, to int64) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()
	for next := from; ; {
		b, err := p(ctx, s)
		if errors.Is(err, context.DeadlineExceeded) {
			if next != to {
				t.Errorf("received the messages from %d to %d, want to %d", from, next, to)
			}
			return
		}
		must(t, err)
		for _, v := range b.Records() {
			if next > from || v.QueueOffset() >= from || !errors.Is(parts.Of(s).Writable(), warmlog.ErrReadOnly) {
				must(t, storetest.Check(&v, "orders", 0, next))
				next++
			}
		}
		b.Release()
	}
}

func TestPullLoopReceivesAllMessagesOfANewGeneration(t *testing.T) {
	t.Parallel()
	ends := map[string]func(*testing.T, *warmlog.Store) int64{"deleted": deleteOrders, "truncated": loseEnd}
	storetest.Each(t, ends, func(t *testing.T, endGeneration func(*testing.T, *warmlog.Store) int64) {
		storetest.Each(t, map[string]int64{"shorter": 5, "equal": 8, "longer": 12}, func(t *testing.T, end int64) {
			eachPuller(t, func(t *testing.T, w, r *warmlog.Store, settle func()) {
				storetest.Append(t, w, "orders", 0, 0, 8)
				settle()
				loops := map[string]puller{}
				for name, newPuller := range pullers {
					loops[name] = newPuller()
					loops[name].receives(t, r, 0, 8)
				}
				from := endGeneration(t, w)
				storetest.Append(t, w, "orders", 0, from, int(end-from))
				settle()
				for name, loop := range loops {
					t.Log(name)
					loop.receives(t, r, from, end)
				}
			})
		})
	})
}

// The queue leaves the table while the loop waits in vain, and the caller asks for its old offset again.
func TestPullLoopOutlastsATimeoutInADeletedQueue(t *testing.T) {
	storetest.Each(t, pullers, func(t *testing.T, newPuller func() puller) {
		eachPuller(t, func(t *testing.T, w, r *warmlog.Store, settle func()) {
			loop := newPuller()
			storetest.Append(t, w, "orders", 0, 0, 4)
			settle()
			loop.receives(t, r, 0, 4)
			deleteOrders(t, w)
			settle()
			loop.receives(t, r, 0, 0)
			loop.receives(t, r, 0, 0)
			storetest.Append(t, w, "orders", 0, 0, 9)
			settle()
			loop.receives(t, r, 0, 9)
		})
	})
}

func TestOneBatchRemembersSeveralQueues(t *testing.T) {
	s := storetest.Create(t, t.TempDir(), warmlog.Options{})
	var b getmessage.Batch
	defer b.Release()
	var next [3]int64
	for _, count := range []int{2, 5} {
		for id := range int32(len(next)) {
			storetest.Append(t, s, "orders", id, 0, count)
		}
		for id := range int32(len(next)) {
			must(t, s.Pull(t.Context(), &getmessage.Request{Topic: "orders", QueueID: id, Offset: next[id]}, &b))
			next[id] = b.NextOffset
			if len(b.Records()) != count {
				t.Errorf("queue %d: %d of %d messages", id, len(b.Records()), count)
			}
		}
		deleteOrders(t, s)
	}
}

func TestOffsetsThatTheCallerChoosesAfterADeletion(t *testing.T) {
	eachReader(t, func(t *testing.T, ctx context.Context, w, r *warmlog.Store) {
		var b getmessage.Batch
		defer b.Release()
		storetest.Append(t, w, "orders", 0, 0, 20)
		storetest.Append(t, w, "orders", 1, 0, 1)
		old := getmessage.Request{Topic: "orders", Offset: 2, MaxMessages: 3}
		must(t, r.Pull(ctx, &old, &b))
		deleteOrders(t, w)
		storetest.Append(t, w, "orders", 0, 0, 10)
		storetest.Append(t, w, "orders", 1, 0, 10)
		r.Bounds() // a read-only store follows the writer
		for _, row := range []struct {
			name         string
			queue        int32
			offset, want int64
		}{
			{"within the last batch", 0, 4, 0},
			{"outside of the last batch", 0, 7, 7},
			{"in another queue", 1, 5, 5},
			{"beyond the end", 0, 20, 0},
		} {
			req := old
			req.QueueID, req.Offset = row.queue, row.offset
			must(t, r.Pull(ctx, &req, &b))
			if got := b.Records()[0].QueueOffset(); got != row.want {
				t.Errorf("an offset %s: the first message is %d, want %d", row.name, got, row.want)
			}
		}
		tail := getmessage.Request{Topic: "orders", Offset: math.MaxInt64}
		if err := r.Pull(ctx, &tail, &b); !errors.Is(err, context.DeadlineExceeded) || tail.Offset != 10 {
			t.Errorf("a pull for the end waits at %d: %v", tail.Offset, err)
		}
	})
}

func TestMessagesEndsWithItsGeneration(t *testing.T) {
	s := storetest.Create(t, t.TempDir(), warmlog.Options{})
	storetest.Append(t, s, "orders", 0, 0, 5)
	count := 0
	for _, err := range s.Messages(t.Context(), "orders", 0, 0) {
		must(t, err)
		if count++; count == 2 {
			deleteOrders(t, s)
			storetest.Append(t, s, "orders", 0, 0, 5)
		}
	}
	if count != 2 {
		t.Errorf("%d messages, of which 2 came before the deletion", count)
	}
}

func TestHotPullAllocatesNothing(t *testing.T) {
	long.WithoutRace(t)
	s := storetest.Create(t, t.TempDir(), warmlog.Options{})
	reqs := make([]getmessage.Request, 3)
	for id := range reqs {
		storetest.Append(t, s, "orders", int32(id), 0, 5)
		reqs[id] = getmessage.Request{Topic: "orders", QueueID: int32(id)}
	}
	var b getmessage.Batch
	defer b.Release()
	pull := func() {
		for id := range int32(len(reqs)) {
			_, err := s.PullAny(t.Context(), reqs, &b)
			must(t, err)
			must(t, s.Pull(t.Context(), &getmessage.Request{Topic: "orders", QueueID: id}, &b))
		}
	}
	if n := allocs.PerCall(t, pull).Objects; n != 0 {
		t.Errorf("%v allocations in 6 pulls", n)
	}
}
