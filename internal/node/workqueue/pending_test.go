package workqueue_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/node/journal"
	"github.com/warmlog/warmlog/internal/node/workqueue"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

func (n *node) pending(from int64) (all []workqueue.Lease) {
	n.t.Helper()
	for l, err := range n.Pending(ctx, "jobs", 0, from) {
		must(n.t, err)
		all = append(all, l)
	}
	return all
}

func (n *node) wantPending(want ...workqueue.Lease) {
	n.t.Helper()
	if got := n.pending(0); !slices.Equal(got, want) {
		n.t.Fatalf("pending: %+v, want %+v", got, want)
	}
}

func (n *node) ackOffsets(want int, offsets ...int64) {
	n.t.Helper()
	if got, err := n.AckOffsets(ctx, "jobs", 0, offsets...); got != want || err != nil {
		n.t.Fatalf("%d of the offsets %v were pending, want %d: %v", got, offsets, want, err)
	}
}

func (n *node) claim(o workqueue.ClaimOptions, listed ...workqueue.Lease) []workqueue.Lease {
	n.t.Helper()
	claimed, err := n.Claim(ctx, o, listed...)
	must(n.t, err)
	return claimed
}

func TestPendingListsTheValidReceipts(t *testing.T) {
	n := start(t, warmlog.Options{}, workqueue.Options{Backoff: []time.Duration{5 * time.Second}})
	n.wantPending()
	n.send(0, "a", "b", "c", "d")
	a := n.expect(workqueue.Request{Max: 1, Holder: "ann"}, "a1")[0]
	b := n.expect(workqueue.Request{Max: 1, AckWait: time.Hour}, "b1")[0]
	n.seconds.Store(15)
	again := n.expect(workqueue.Request{Max: 1, Holder: "bob"}, "a2")[0]
	c := n.expect(workqueue.Request{Max: 1, Holder: "ann"}, "c1")[0]
	if c.Holder != "ann" || c.Token != a.Token {
		t.Errorf("the receipts of one holder are %+v and %+v", a, c)
	}
	n.wantPending(again, b, c)
	n.replay()
	n.wantPending(again, b, c)
	is(t, n.Ack(ctx, a), workqueue.ErrStale)
	must(t, n.Ack(ctx, n.pending(1)...))
	n.wantPending(again)
}

// The pages follow each other while the loop acknowledges, and while rows come and go in any order.
func TestPendingFollowsRandomChanges(t *testing.T) {
	n := start(t, warmlog.Options{}, workqueue.Options{})
	random, want := rand.New(rand.NewPCG(1, 2)), map[int64]bool{}
	var b workqueue.Batch
	defer b.Release()
	for range 30 {
		n.send(0, slices.Repeat([]string{"a"}, random.IntN(400))...)
		for must(t, n.Take(32, &b)); len(b.Leases) > 0; must(t, n.Take(32, &b)) {
			for _, l := range b.Leases {
				want[l.Offset] = true
			}
		}
		from, share := random.Int64N(n.end("jobs")), random.Float64()
		expected := slices.DeleteFunc(slices.Sorted(maps.Keys(want)), func(offset int64) bool { return offset < from })
		var got []int64
		for l, err := range n.Pending(ctx, "jobs", 0, from) {
			must(t, err)
			got = append(got, l.Offset)
			if random.Float64() < share {
				n.ackOffsets(1, l.Offset)
				delete(want, l.Offset)
			}
		}
		if !slices.Equal(got, expected) {
			t.Fatalf("pending from %d: %v, want %v", from, got, expected)
		}
	}
}

func TestAckOffsetsCountsOnlyPendingMessages(t *testing.T) {
	n := start(t, warmlog.Options{}, workqueue.Options{})
	n.ackOffsets(0, 0)
	n.send(0, "a", "b", "c", "d")
	n.expect(workqueue.Request{Max: 3}, "a1b1c1")
	n.ackOffsets(1, 1, 1, 3, -1, 99)
	n.ackOffsets(0, 1)
	must(t, n.store.Trim(ctx, "jobs", 0, 1))
	n.ackOffsets(1, 0)
	n.replay()
	n.seconds.Store(60)
	n.expect(workqueue.Request{}, "c2")
	n.expect(workqueue.Request{}, "d1")
}

func TestClaimLeavesOutMessagesThatHaveChanged(t *testing.T) {
	n := start(t, warmlog.Options{}, workqueue.Options{})
	n.send(0, "a", "b", "c", "d")
	taken := n.expect(workqueue.Request{Holder: "ann"}, "a1b1c1d1")
	n.seconds.Store(1)
	listed := n.pending(0)
	must(t, n.Ack(ctx, taken[0]))
	extended, err := n.Extend(ctx, taken[1], time.Hour)
	must(t, err)
	moved := n.claim(workqueue.ClaimOptions{Holder: "bob", SameAttempt: true}, listed[2])
	claimed := n.claim(workqueue.ClaimOptions{Holder: "eve"}, append(listed, listed...)...)
	n.replay()
	n.wantPending(slices.Concat([]workqueue.Lease{extended}, moved, claimed)...)
	if moved[0].Attempt != 1 || claimed[0].Attempt != 2 || claimed[0].Holder != "eve" {
		t.Errorf("the claims have returned %+v and %+v", moved, claimed)
	}
	is(t, n.Ack(ctx, taken[3]), workqueue.ErrStale)
	n.seconds.Store(10)
	n.expect(workqueue.Request{}, "")
	n.seconds.Store(11)
	n.expect(workqueue.Request{}, "c2d3")
}

func TestOnlyOneOfManyCallersClaimsOrAcknowledgesAMessage(t *testing.T) {
	const jobs = 300
	n := start(t, warmlog.Options{}, workqueue.Options{})
	n.send(0, slices.Repeat([]string{"a"}, jobs)...)
	var b workqueue.Batch
	defer b.Release()
	for range jobs {
		must(t, n.Take(1, &b))
	}
	listed := n.pending(0)
	var claims, acks atomic.Int64
	var callers sync.WaitGroup
	for caller := range 64 {
		callers.Go(func() {
			for _, l := range listed {
				claimed, claimErr := n.Claim(ctx, workqueue.ClaimOptions{Holder: fmt.Sprint(caller % 8)}, l)
				acked, ackErr := n.AckOffsets(ctx, "jobs", 0, l.Offset)
				if claimErr != nil || ackErr != nil {
					t.Error(claimErr, ackErr)
				}
				claims.Add(int64(len(claimed)))
				acks.Add(int64(acked))
			}
		})
	}
	callers.Wait()
	if claims.Load() != jobs || acks.Load() != jobs {
		t.Errorf("%d claims and %d acknowledgements for %d messages", claims.Load(), acks.Load(), jobs)
	}
}

func TestHoldersHaveAnyBytesAndUnusedNamesAreForgotten(t *testing.T) {
	n := start(t, warmlog.Options{}, workqueue.Options{})
	var kept []workqueue.Lease
	for size := range 256 {
		n.send(0, "a")
		holder := strings.Repeat(string([]byte{byte(size), 0, 0xff}), size)[:size]
		l := n.expect(workqueue.Request{Holder: holder}, "a1")[0]
		if size%24 == 0 || size%24 == 23 || size == 255 {
			kept = append(kept, l)
		} else {
			must(t, n.Ack(ctx, l))
		}
	}
	n.replay()
	n.wantPending(kept...)
	rows := func() int {
		names, err := journal.ReadTable(ctx, n.store, journal.Key{Kind: journal.Holders, Group: "g", Topic: "jobs"})
		must(t, err)
		return names.Len()
	}
	if got := rows(); got > 16*(len(kept)+17) {
		t.Errorf("the names take %d rows for %d receipts", got, len(kept))
	}
	must(t, n.Delete(ctx))
	if got := rows(); got > 0 {
		t.Errorf("a deleted group has %d rows of names", got)
	}
}

func TestInvalidHoldersAndQueuesAreRefused(t *testing.T) {
	n := start(t, warmlog.Options{}, workqueue.Options{})
	long := strings.Repeat("x", 256)
	var b workqueue.Batch
	_, claimErr := n.Claim(ctx, workqueue.ClaimOptions{Holder: long})
	takeErr := n.TakeFrom(ctx, workqueue.Request{Topic: "jobs", Holder: long}, &b)
	tokenErr := n.TakeFrom(ctx, workqueue.Request{Topic: "jobs", Holder: "ann", Token: 1}, &b)
	for i, err := range []error{claimErr, takeErr, tokenErr} {
		if !strings.Contains(strings.ToLower(fmt.Sprint(err)), "holder") {
			t.Errorf("call %d: %v", i, err)
		}
	}
	_, err := n.AckOffsets(ctx, warmlog.JournalTopic, 0, 0)
	is(t, err, warmlog.ErrInvalid)
	var errs []error
	for _, err := range n.Pending(ctx, "a/b", 0, 0) {
		errs = append(errs, err)
	}
	is(t, errs[0], warmlog.ErrInvalid)
}

func TestClaimAndAckOffsetsGoOnWithoutSlaves(t *testing.T) {
	n := start(t, warmlog.Options{}, workqueue.Options{})
	n.send(0, "a", "b")
	lost := n.loseSlaves(replication.ErrTooFew)
	n.expect(workqueue.Request{Holder: "ann"}, "a1b1")
	n.ackOffsets(1, 0)
	claimed := n.claim(workqueue.ClaimOptions{Holder: "bob"}, n.pending(0)...)
	lost.comeBack()
	n.replay()
	n.wantPending(claimed[0])
}

func TestMustExistBringsNoDeletedGroupBack(t *testing.T) {
	deletions := map[string]func(*node) error{
		"group": func(n *node) error { return n.Delete(ctx) },
		"topic": func(n *node) error { return n.store.DeleteTopic(ctx, "jobs") },
	}
	bubble.Each(t, deletions, func(t *testing.T, remove func(*node) error) {
		n := start(t, warmlog.Options{}, workqueue.Options{})
		req := workqueue.Request{Topic: "jobs", MustExist: true, Holder: "ann"}
		var b workqueue.Batch
		is(t, n.TakeFrom(ctx, req, &b), workqueue.ErrNoPosition)
		must(t, n.Seek(ctx, "jobs", 0, workqueue.First))
		n.send(0, "a")
		n.expect(req, "a1")
		wait := func() error { return n.Wait(ctx, req) }
		first, second := bubble.Waiting(t, wait), bubble.Waiting(t, wait)
		must(t, remove(n))
		is(t, waitfor.Receive(t, "the end of the first wait", first), workqueue.ErrNoPosition)
		is(t, waitfor.Receive(t, "the end of the second wait", second), workqueue.ErrNoPosition)
		n.send(0, "b")
		is(t, n.TakeFrom(ctx, req, &b), workqueue.ErrNoPosition)
		n.wantPending()
	})
}
