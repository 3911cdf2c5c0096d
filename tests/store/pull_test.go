package store_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// eachReader runs a test with a writable store as the reader, and with a read-only store beside it. Time is simulated.
func eachReader(t *testing.T, test func(t *testing.T, ctx context.Context, writer, reader *warmlog.Store)) {
	storetest.Each(t, map[string]bool{"writable": false, "read-only": true}, func(t *testing.T, readOnly bool) {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			writer := storetest.Create(t, t.TempDir(), warmlog.Options{
				SegmentSize: replicaSegment, Retention: warmlog.Retention{MaxBytes: 4 * replicaSegment, Interval: time.Hour},
			})
			reader := writer
			if readOnly {
				reader = storetest.Open(t, writer.Dir(), warmlog.Options{})
			}
			test(t, ctx, writer, reader)
		})
	})
}

// expireOrders appends to orders/0 until its first messages are deleted, and returns the oldest offset.
func expireOrders(t *testing.T, s *warmlog.Store, next int64) int64 {
	storetest.Append(t, s, "orders", 0, next, 500)
	retained(t, s)
	low, _, err := s.QueueBounds(t.Context(), "orders", 0)
	must(t, err)
	return low
}

func TestPullWaitsForAMatchingMessage(t *testing.T) {
	eachReader(t, func(t *testing.T, ctx context.Context, w, r *warmlog.Store) {
		var b getmessage.Batch
		defer b.Release()
		storetest.Append(t, w, "orders", 0, 0, 150)
		time.AfterFunc(time.Second, func() {
			parts.Of(w).AppendAsync(&message.Message{Topic: "orders", Tags: "rare"}, false, nil)
		})
		req := getmessage.Request{Topic: "orders", Filter: getmessage.NewTagFilter("rare", true)}
		must(t, r.Pull(ctx, &req, &b))
		if len(b.Records()) != 1 || b.NextOffset != 151 {
			t.Fatalf("%+v", b)
		}
		req.Offset = b.NextOffset
		if err := r.Pull(ctx, &req, &b); !errors.Is(err, context.DeadlineExceeded) || len(b.Records()) > 0 {
			t.Error(err)
		}
		time.AfterFunc(time.Second, func() { r.Close() })
		if err := r.Pull(t.Context(), &req, &b); !errors.Is(err, warmlog.ErrClosed) {
			t.Error(err)
		}
		time.Sleep(time.Second) // until Close has returned
	})
}

func TestPullContinuesInANewGeneration(t *testing.T) {
	eachReader(t, func(t *testing.T, ctx context.Context, w, r *warmlog.Store) {
		var b getmessage.Batch
		defer b.Release()
		storetest.Append(t, w, "orders", 0, 0, 3)
		time.AfterFunc(time.Second, func() {
			must(t, w.DeleteTopic(ctx, "orders"))
			storetest.Append(t, w, "orders", 0, 0, 5)
		})
		must(t, r.Pull(ctx, &getmessage.Request{Topic: "orders", Offset: 3}, &b))
		time.Sleep(time.Second) // until all are appended
		must(t, storetest.Check(&b.Records()[0], "orders", 0, 0))
	})
}

func TestPullOnASlaveContinuesAfterLostMessages(t *testing.T) {
	eachReader(t, func(t *testing.T, ctx context.Context, w, r *warmlog.Store) {
		var b getmessage.Batch
		defer b.Release()
		low := expireOrders(t, w, 0)
		must(t, w.SetRole(ctx, getmessage.Slave))
		must(t, r.Pull(ctx, &getmessage.Request{Topic: "orders", Offset: 1}, &b))
		if b.Lost != low-1 || b.NextOffset != low {
			t.Errorf("the queue begins at %d: %+v", low, b)
		}
	})
}

func TestPullAnyTakesTurns(t *testing.T) {
	eachReader(t, func(t *testing.T, ctx context.Context, w, r *warmlog.Store) {
		var b getmessage.Batch
		defer b.Release()
		var reqs []getmessage.Request
		for id, n := range []int{20, 20, 0, 0, 0} {
			storetest.Append(t, w, "orders", int32(id), 0, n)
			reqs = append(reqs, getmessage.Request{Topic: "orders", QueueID: int32(id), MaxMessages: 1})
		}
		time.AfterFunc(time.Second, func() {
			parts.Of(w).AppendAsync(&message.Message{Topic: "orders", QueueID: 3}, false, nil)
		})
		last := -1
		for n := range 41 {
			i, err := r.PullAny(ctx, reqs, &b)
			if err != nil || i == last || (i == 3) != (n == 40) {
				t.Fatalf("pull %d: queue %d after %d: %v", n, i, last, err)
			}
			reqs[i].Offset, last = b.NextOffset, i
		}
	})
}

// followed checks the items of an iteration over orders/0.
type followed struct {
	t    *testing.T
	next func() (warmlog.Item, error, bool)
}

func (f followed) messages(from, to int64) (item warmlog.Item) {
	f.t.Helper()
	for off := from; off < to; off++ {
		item = f.item(nil)
		must(f.t, storetest.Check(&item.View, "orders", 0, off))
	}
	return item
}

func (f followed) item(want error) warmlog.Item {
	f.t.Helper()
	item, err, ok := f.next()
	if !ok || !errors.Is(err, want) {
		f.t.Fatalf("item before %d: %v, want %v", item.Next, err, want)
	}
	return item
}

// eachIterator runs a test with FollowFrom and FollowMessages of each reader.
func eachIterator(t *testing.T, test func(t *testing.T, w *warmlog.Store, follow func(from int64) followed)) {
	storetest.Each(t, map[string]bool{"queue": false, "log": true}, func(t *testing.T, log bool) {
		eachReader(t, func(t *testing.T, ctx context.Context, w, r *warmlog.Store) {
			test(t, w, func(from int64) followed {
				items := r.FollowFrom(ctx, "orders", 0, warmlog.PositionAt(from))
				if log {
					items = r.FollowMessages(ctx, warmlog.PositionAt(from))
				}
				next, stop := iter.Pull2(items)
				t.Cleanup(stop)
				return followed{t, next}
			})
		})
	})
}

func TestFollowWaitsAndResumes(t *testing.T) {
	eachIterator(t, func(t *testing.T, w *warmlog.Store, follow func(int64) followed) {
		time.AfterFunc(time.Second, func() { storetest.Append(t, w, "orders", 0, 0, 120) })
		f := follow(0)
		first := f.messages(0, 1)
		kept := first.Clone()
		last := f.messages(1, 120)
		follow(first.Next).messages(1, 120)
		if follow(1<<40).item(warmlog.ErrBeyond).Next != last.Next || f.item(context.DeadlineExceeded).Next != last.Next {
			t.Error("an error has another position than the end")
		}
		if _, _, ok := f.next(); ok {
			t.Error("the iteration outlasts its context")
		}
		must(t, w.Close())
		must(t, storetest.Check(&kept, "orders", 0, 0))
	})
}

func TestFollowReportsExpiredMessages(t *testing.T) {
	eachIterator(t, func(t *testing.T, w *warmlog.Store, follow func(int64) followed) {
		storetest.Append(t, w, "orders", 0, 0, 1)
		f := follow(0)
		f.messages(0, 1)
		low := expireOrders(t, w, 1)
		time.Sleep(2 * time.Second)
		f.item(warmlog.ErrGone)
		f.messages(low, 501)
		follow(0).messages(low, 501)
	})
}

func TestFollowReturnsToATruncation(t *testing.T) {
	eachIterator(t, func(t *testing.T, w *warmlog.Store, follow func(int64) followed) {
		storetest.Append(t, w, "orders", 0, 0, 3)
		_, cut := w.Bounds()
		storetest.Append(t, w, "orders", 0, 3, 3)
		f := follow(0)
		f.messages(0, 6)
		time.Sleep(2 * time.Second)
		must(t, w.SetRole(t.Context(), getmessage.Slave))
		must(t, parts.Of(w).Truncate(t.Context(), cut))
		must(t, w.SetRole(t.Context(), getmessage.Master))
		storetest.Append(t, w, "orders", 0, 3, 7)
		if f.item(warmlog.ErrBeyond).Next == 0 { // a read-only store
			f.messages(0, 3)
		}
		f.messages(3, 10)
	})
}

func TestFollowSkipsCorruptRecords(t *testing.T) {
	storetest.Each(t, map[string]int64{"magic": 5, "body": 150}, func(t *testing.T, at int64) {
		eachIterator(t, func(t *testing.T, w *warmlog.Store, follow func(int64) followed) {
			storetest.Append(t, w, "orders", 0, 0, 3)
			_, victim := w.Bounds()
			storetest.Append(t, w, "orders", 0, 3, 4)
			must(t, w.Checkpoint(t.Context()))
			storetest.Flip(t, w.Segments()[0].File, victim+at, 1)
			f := follow(0)
			f.messages(0, 3)
			follow(f.item(warmlog.ErrCorrupt).Next).messages(4, 7)
			f.messages(4, 7)
		})
	})
}

func TestFollowReportsADeletion(t *testing.T) {
	eachReader(t, func(t *testing.T, ctx context.Context, w, r *warmlog.Store) {
		next, stop := iter.Pull2(r.FollowFrom(ctx, "orders", 0, warmlog.Position{}))
		defer stop()
		f := followed{t, next}
		storetest.Append(t, w, "orders", 0, 0, 3)
		f.messages(0, 3)
		must(t, w.DeleteTopic(ctx, "orders"))
		storetest.Append(t, w, "orders", 0, 0, 5)
		f.item(warmlog.ErrBeyond)
		f.messages(0, 5)
	})
}

func TestFollowLogOnASlaveWaitsForItsPositionAndTheWatermark(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		master := storetest.Create(t, t.TempDir(), replicaOptions(warmlog.Written, getmessage.Master))
		slave := storetest.Create(t, t.TempDir(), replicaOptions(warmlog.Written, getmessage.Slave))
		var ends [3]int64
		for i := range ends {
			storetest.Append(t, master, "orders", 0, int64(i), 1)
			_, ends[i] = master.Bounds()
		}
		must(t, parts.Of(slave).SetVisibleLimit(ends[1]))
		time.AfterFunc(time.Second, func() { replicate(t, slave, master, ends[2]) })
		time.AfterFunc(time.Minute, func() { slave.Close() })
		next, stop := iter.Pull2(slave.FollowMessages(t.Context(), warmlog.PositionAt(ends[0])))
		defer stop()
		f := followed{t, next}
		f.messages(1, 2)
		f.item(warmlog.ErrClosed)
		time.Sleep(time.Second) // until Close has returned
	})
}

// The segments that a reader knew before a truncation must not make the new end of the log look like corruption.
func TestReaderStaysAtTheEndOfATruncatedLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := storetest.Create(t, t.TempDir(), warmlog.Options{SegmentSize: replicaSegment})
		preallocate := func() {
			synctest.Wait()
			_, end := w.Bounds()
			name := fmt.Sprintf("%020d", end-end%replicaSegment+replicaSegment)
			path := filepath.Join(w.Dir(), "commitlog", name)
			must(t, os.WriteFile(path, make([]byte, replicaSegment), 0o644))
		}
		storetest.Append(t, w, "orders", 0, 0, 3)
		_, cut := w.Bounds()
		storetest.Append(t, w, "orders", 0, 3, 150)
		preallocate()
		r := storetest.Open(t, w.Dir(), warmlog.Options{})
		must(t, w.SetRole(t.Context(), getmessage.Slave))
		must(t, parts.Of(w).Truncate(t.Context(), cut))
		preallocate()
		time.Sleep(2 * time.Second)
		if _, end := r.Bounds(); end != cut {
			t.Errorf("the log ends at %d, want %d", end, cut)
		}
	})
}

func TestFollowSkipsTheCorruptEndOfASegment(t *testing.T) {
	eachIterator(t, func(t *testing.T, w *warmlog.Store, follow func(int64) followed) {
		storetest.Append(t, w, "orders", 0, 0, 70)
		second, err := parts.Of(w).QueueOffset(t.Context(), "orders", 0, replicaSegment)
		must(t, err)
		var last int64
		for v := range w.Messages(t.Context(), "orders", 0, second-1) {
			last = v.PhysicalOffset()
			break
		}
		storetest.WriteAt(t, w.Segments()[0].File, last, make([]byte, replicaSegment-last))
		f := follow(0)
		f.messages(0, second-1)
		f.item(warmlog.ErrCorrupt)
		f.messages(second, 70)
	})
}

func TestStrictFollowEndsAtTheCorruptRecord(t *testing.T) {
	storetest.Each(t, map[string]int64{"magic": 4, "body": 100}, func(t *testing.T, at int64) {
		s := storetest.Create(t, t.TempDir(), warmlog.Options{Strict: true})
		storetest.Append(t, s, "orders", 0, 0, 3)
		_, fourth := s.Bounds()
		storetest.Append(t, s, "orders", 0, 3, 3)
		must(t, s.Dispatch(t.Context()))
		storetest.Flip(t, s.Segments()[0].File, fourth+at, 0)
		for next, items := range map[int64]iter.Seq2[warmlog.Item, error]{
			3:      s.FollowFrom(t.Context(), "orders", 0, warmlog.Position{}),
			fourth: s.FollowMessages(t.Context(), warmlog.Position{}),
		} {
			var last warmlog.Item
			var err error
			n := 0
			for last, err = range items {
				n++
			}
			if n != 4 || last.Next != next || !errors.Is(err, warmlog.ErrCorrupt) {
				t.Errorf("%d items; the last has Next %d, want %d: %v", n, last.Next, next, err)
			}
		}
	})
}
