package cluster_test

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/kv"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
)

// pull returns the bodies that the group gets in a queue, from its offset on.
func (p *peer) pull(queue int32, wait time.Duration) (bodies []string) {
	p.t.Helper()
	var batch getmessage.Batch
	defer batch.Release()
	request := node.PullRequest{Topic: topic, Group: "g", QueueID: queue, Offset: node.Committed, Wait: wait}
	_, err := p.Pull(p.t.Context(), request, &batch)
	must(p.t, err)
	for _, v := range batch.Records() {
		bodies = append(bodies, string(v.Body()))
	}
	return bodies
}

// visibleResults counts the results that readers see, without any wait.
func (p *peer) visibleResults() int64 {
	end, _ := p.Store().QueueEnd(p.t.Context(), "results", 0) // an unknown queue has none
	return end
}

// largeResult takes a slow link longer than AckTimeout.
func largeResult() *message.Message {
	return &message.Message{Topic: "results", Body: make([]byte, 350<<10)}
}

var firstOrder = warmlog.PutOptions{Commit: &warmlog.Commit{Topic: topic, Group: "g", From: 0, To: 1}}

// sendOrders appends two orders to each of two queues.
func (p *peer) sendOrders() {
	p.t.Helper()
	for i := range int32(4) {
		_, err := p.Append(p.t.Context(), &message.Message{Topic: topic, QueueID: i % 2, Body: []byte("order")})
		must(p.t, err)
	}
}

func TestConsumeCountsEachMessageWhileItsResultsAreLate(t *testing.T) {
	bubble.Each(t, groupKinds, func(t *testing.T, open groupKind) {
		all, first, _ := open.openWithKey(t)
		p := all[first]
		p.sendOrders()
		p.cut(slow, all.without(first)...)
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		var results node.Results
		o, calls := node.ConsumeOptions{Topic: topic, Group: "g", Results: &results, MaxMessages: 1}, 0
		err := p.Consume(ctx, o, func([]message.View) error {
			count, _ := strconv.Atoi(p.get("count").value) // 0 at first
			if count != calls || calls > 0 && p.visibleResults() != 1 {
				t.Errorf("batch %d finds the count %d and %d results", calls, count, p.visibleResults())
			}
			results.Add(p.table().SetMessage("count", []byte(strconv.Itoa(count+1)), kv.Any))
			if calls++; calls == 1 {
				results.Add(largeResult())
			} else if calls == 4 {
				stop()
			}
			return nil
		})
		if !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
	})
}

// putUnconfirmed stores a result for the first order at a master whose slaves are slow.
func (p *peer) putUnconfirmed() {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), moment)
	defer cancel()
	if _, err := p.Store().Put(ctx, firstOrder, largeResult()); !errors.Is(err, replication.ErrNotHeld) {
		p.t.Fatalf("a Put without a confirmation returns %v", err)
	}
}

// nextBatches return when the group has got its next batch.
var nextBatches = map[string]func(*peer){
	"Pull":                  func(p *peer) { p.awaitBatch(0) },
	"Pull of another queue": func(p *peer) { p.awaitBatch(1) },
	"Consume": func(p *peer) {
		handled := errors.New("handled")
		o := node.ConsumeOptions{Topic: topic, Group: "g"}
		if err := p.Consume(p.t.Context(), o, func([]message.View) error { return handled }); !errors.Is(err, handled) {
			p.t.Fatal(err)
		}
	},
	"Put again": func(p *peer) {
		waitfor.True(p.t, "the refusal", func() bool {
			_, err := p.Store().Put(p.t.Context(), firstOrder, largeResult())
			return errors.Is(err, warmlog.ErrMoved)
		})
	},
}

func (p *peer) awaitBatch(queue int32) {
	waitfor.True(p.t, "the next batch", func() bool { return len(p.pull(queue, 0)) > 0 })
}

func TestConsumerGoesOnOnlyWhenItsUnconfirmedResultsAreVisible(t *testing.T) {
	bubble.Each(t, nextBatches, func(t *testing.T, next func(*peer)) {
		all := openThree(t)
		all[0].sendOrders()
		all[0].cut(slow, all[1:]...)
		all[0].putUnconfirmed()
		next(all[0])
		if count := all[0].visibleResults(); count != 1 {
			t.Errorf("the consumer sees %d results", count)
		}
	})
}

func TestConsumerSeesTheResultsThatANewMasterHasInherited(t *testing.T) {
	bubble.Each(t, nextBatches, func(t *testing.T, next func(*peer)) {
		all := openThreeStatic(t)
		all[0].sendOrders()
		all[0].machine.SetFault(all[2].machine, silent)
		all[1].machine.SetFault(all[0].machine, silent)
		all[0].putUnconfirmed()
		all[1].cut(slow, all[2])
		all[0].cut(reset, all[1:]...)
		must(t, all[1].Promote(t.Context(), false))
		if count := all[1].visibleResults(); count != 0 {
			t.Fatalf("the new master does not hide the %d results", count)
		}
		next(all[1])
		if count := all[1].visibleResults(); count != 1 {
			t.Errorf("the consumer sees %d results", count)
		}
	})
}

func TestHiddenResultsHoldUpNoOtherGroup(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all := openThreeStatic(t)
		all[0].sendOrders()
		all[0].cut(silent, all[1:]...)
		all[0].putUnconfirmed()
		var batch getmessage.Batch
		defer batch.Release()
		requests := []node.PullRequest{
			{Topic: topic, Group: "g", Offset: node.Committed, Wait: time.Hour},
			{Topic: topic, Group: "other", Offset: node.Committed, Wait: time.Hour},
		}
		began := time.Now()
		index, _, err := all[0].PullAny(t.Context(), requests, &batch)
		if took := time.Since(began); err != nil || index != 1 || len(batch.Records()) != 2 || took > time.Second {
			t.Errorf("request %d gets %d records after %v: %v", index, len(batch.Records()), took, err)
		}
	})
}

func TestConsumerAtALaggingSlaveSeesItsForwardedResults(t *testing.T) {
	bubble.Each(t, map[string]int{"own Put": 2, "Put that is refused": 0}, func(t *testing.T, firstWriter int) {
		all := openThree(t)
		all[0].sendOrders()
		all.settled()
		p := all[2]
		all[0].machine.SetFault(p.machine, memnet.Fault{Rate: 200 << 10})
		sum := p.table().SetMessage("sum", []byte("1"), kv.Any)
		_, err := all[firstWriter].Put(t.Context(), firstOrder, largeResult(), sum)
		must(t, err)
		if all[firstWriter] == p {
			if p.awaitBatch(1); p.visibleResults() != 1 {
				t.Error("the consumer does not see its result")
			}
		} else if _, err := p.Put(t.Context(), firstOrder, sum); !errors.Is(err, warmlog.ErrMoved) {
			t.Fatalf("a second Put returns %v", err)
		}
		if got := p.get("sum"); got.value != "1" {
			t.Errorf("the sum is %v", got)
		}
	})
}
