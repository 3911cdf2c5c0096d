package store_test

import (
	"context"
	"fmt"
	"math"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/internal/testing/allocs"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// manyQueues appends messages to n queues in turn, and returns the log of one segment.
func manyQueues(t testing.TB, n int32, each int64) (raw []byte) {
	t.Helper()
	master := storetest.Create(t, t.TempDir(), warmlog.Options{SegmentSize: 8 << 20})
	defer func() { must(t, master.Close()) }()
	for off := range each {
		for id := range n {
			_, err := master.Append(context.Background(), storetest.Message("orders", id, off, 10))
			must(t, err)
		}
	}
	_, end := master.Bounds()
	raw = make([]byte, end)
	got, err := parts.Of(master).ReadRaw(0, raw)
	must(t, err)
	if int64(got) != end {
		t.Fatalf("%d of %d bytes", got, end)
	}
	return raw
}

// Dispatch allocates little even if consecutive records of the log belong to different queues.
func TestDispatchAllocatesLittle(t *testing.T) {
	const queues, each = 16, 1000
	raw, ctx := manyQueues(t, queues, each), context.Background()
	slave := storetest.Create(t, t.TempDir(), warmlog.Options{SegmentSize: 8 << 20, Role: getmessage.Slave})
	must(t, parts.Of(slave).SetVisibleLimit(0))
	must(t, parts.Of(slave).AppendRaw(ctx, 0, raw))
	allocated := allocs.InProcess(t, func() {
		must(t, parts.Of(slave).SetVisibleLimit(math.MaxInt64))
		must(t, slave.Dispatch(ctx))
	})
	if n := allocated.Objects; n > queues*each/2 {
		t.Errorf("%d allocations for %d records", n, queues*each)
	} else {
		t.Logf("%d allocations for %d records", n, queues*each)
	}
	for id := range int32(queues) {
		storetest.Whole(t, slave, "orders", id, each)
	}
	must(t, slave.Close())
}

func BenchmarkDispatch(b *testing.B) {
	for _, queues := range []int32{1, 16, 256} {
		b.Run(fmt.Sprint("queues=", queues), func(b *testing.B) {
			const records = 1 << 14
			raw, ctx := manyQueues(b, queues, records/int64(queues)), context.Background()
			b.ReportAllocs()
			for b.Loop() {
				b.StopTimer()
				o := warmlog.Options{Durability: warmlog.Written, SegmentSize: 8 << 20, Role: getmessage.Slave}
				slave := storetest.Create(b, b.TempDir(), o)
				must(b, parts.Of(slave).SetVisibleLimit(0))
				must(b, parts.Of(slave).AppendRaw(ctx, 0, raw))
				b.StartTimer()
				must(b, parts.Of(slave).SetVisibleLimit(math.MaxInt64))
				must(b, slave.Dispatch(ctx))
				b.StopTimer()
				must(b, slave.Close())
				b.StartTimer()
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/records, "ns/record")
		})
	}
}

// A consumer can have read a message at a slave before the master has dispatched it. The master accepts its
// offset.
func TestPullAheadOfDispatch(t *testing.T) {
	s, ctx := storetest.Create(t, t.TempDir(), warmlog.Options{SegmentSize: 8 << 20}), context.Background()
	defer func() { must(t, s.Close()) }()
	var batch getmessage.Batch
	defer batch.Release()
	for n := range int64(2000) {
		for range 5 {
			_, err := s.Append(ctx, storetest.Message("others", 0, n, 10))
			must(t, err)
		}
		_, err := s.Append(ctx, storetest.Message("orders", 0, n, 10))
		must(t, err)
		must(t, s.Get(ctx, &getmessage.Request{Topic: "orders", Offset: n + 1}, &batch))
		if batch.Status != getmessage.OffsetOverflowOne || batch.NextOffset != n+1 {
			t.Fatalf("at the end, %d: %v, and go on at %d", n+1, batch.Status, batch.NextOffset)
		}
	}
	must(t, s.Get(ctx, &getmessage.Request{Topic: "orders", Offset: 3000}, &batch))
	if batch.Status != getmessage.OffsetOverflowBadly || batch.NextOffset != 2000 {
		t.Errorf("above the end: %v, and go on at %d", batch.Status, batch.NextOffset)
	}
}

// Written appends are faster than the wake-up of dispatch, so most rounds have messages that are only in the log.
func TestOnePullReturnsAllMessagesThatFit(t *testing.T) {
	s := storetest.Create(t, t.TempDir(), warmlog.Options{Durability: warmlog.Written, QueueFileSize: 20_000})
	var batch getmessage.Batch
	defer batch.Release()
	for from := int64(0); from < 600; from += 3 {
		storetest.Append(t, s, "orders", 0, from, 1)
		must(t, s.Dispatch(t.Context()))
		_, err := s.Put(t.Context(), warmlog.PutOptions{},
			storetest.Message("orders", 0, from+1, 10), storetest.Message("orders", 0, from+2, 10))
		must(t, err)
		must(t, s.Get(t.Context(), &getmessage.Request{Topic: "orders", Offset: from}, &batch))
		if got := len(batch.Records()); got != 3 {
			t.Fatalf("the pull at %d returns %d of 3 messages", from, got)
		}
	}
}

// claimingHolder has work in all messages of its topic.
type claimingHolder struct{ pausingHolder }

func (claimingHolder) Topic() string        { return "held" }
func (claimingHolder) Claims() []work.Claim { return []work.Claim{{}} }

// On a full disk, a debt that included the other messages would refuse the writes that free a segment.
func TestDebtOmitsOtherMessagesThatAwaitDispatch(t *testing.T) {
	const otherBytes = 128 << 10
	s := storetest.Create(t, t.TempDir(), warmlog.Options{Durability: warmlog.Written, SegmentSize: 32 << 20})
	ledger := parts.Of(s).Work
	ledger.AddHolder(claimingHolder{})
	for round := range int64(20) {
		_, err := s.Put(t.Context(), warmlog.PutOptions{},
			storetest.Message("held", 0, round, 10), storetest.Message("orders", 0, round, otherBytes))
		must(t, err)
		debt, err := ledger.Recount(t.Context())
		if err != nil || debt == 0 || debt >= otherBytes {
			t.Fatalf("the debt of %d small messages is %d bytes: %v", round+1, debt, err)
		}
	}
}
