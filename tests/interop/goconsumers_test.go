package interop

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	rocketmq "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"

	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// The features of the Go client's consumers, each with its own topic and groups.
func TestGoConsumers(t *testing.T) {
	t.Parallel()
	s := goSideOf(t)
	t.Run("all", func(t *testing.T) {
		for name, test := range map[string]func(*testing.T, goSide){
			"broadcast": goBroadcast, "shared": goShared, "ordered": goOrdered, "retry": goRetry,
			"delay": goDelay, "pull": goPull, "progress": goProgress,
		} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				test(t, s)
			})
		}
	})
}

// Two broadcasting consumers get all messages each.
func goBroadcast(t *testing.T, s goSide) {
	s.topic(t, "News", 4)
	send := s.sender(t)
	// The client stores broadcast progress in the home directory. Use a unique group, and remove it.
	group := fmt.Sprint("readers", time.Now().UnixNano())
	t.Cleanup(func() {
		all := filepath.Join(os.Getenv("HOME"), ".rocketmq_client_go")
		must(t, os.RemoveAll(filepath.Join(all, group)))
		_ = os.Remove(all) // only if it is empty
	})
	for i := range 5 {
		send(primitive.NewMessage("News", fmt.Append(nil, "before ", i)))
	}
	var a, b inbox
	s.consume(t, group, "News", a.take, consumer.WithConsumerModel(consumer.BroadCasting))
	s.consume(t, group, "News", b.take, consumer.WithConsumerModel(consumer.BroadCasting))
	for i := range 5 {
		send(primitive.NewMessage("News", fmt.Append(nil, "after ", i)))
	}
	waitfor.Equal(t, "the news at both", [2]int{10, 10}, func() [2]int { return [2]int{a.count(), b.count()} })
}

// Two consumers of a group share the queues. When one leaves, the other gets all of them, because the broker
// notifies it. Without the notification the client would check every 20 s.
func goShared(t *testing.T, s goSide) {
	s.topic(t, "Shared", 4)
	send := s.sender(t)
	round := 0
	// rounds sends eight messages at a time until they are distributed as expected.
	rounds := func(what string, a, b *inbox, fits func(toA, toB int) bool) {
		waitfor.True(t, what, func() bool {
			round++
			var all []string
			for i := range 8 {
				all = append(all, fmt.Sprint(round, " ", i))
				send(primitive.NewMessage("Shared", []byte(all[i])).WithShardingKey(fmt.Sprint(i)))
			}
			toA, toB := 0, 0
			waitfor.True(t, "each message at one of them", func() bool {
				toA, toB = 0, 0
				for _, body := range all {
					if a.has(body) {
						toA++
					}
					if b.has(body) {
						toB++
					}
				}
				return toA+toB >= len(all)
			})
			return fits(toA, toB)
		})
	}
	var a, b inbox
	s.consume(t, "sharers", "Shared", a.take)
	rounds("one has all", &a, &b, func(toA, toB int) bool { return toA == 8 })
	second := s.consume(t, "sharers", "Shared", b.take)
	rounds("each has half", &a, &b, func(toA, toB int) bool { return toA == 4 && toB == 4 })
	must(t, second.Shutdown())
	rounds("the first has all again", &a, &b, func(toA, toB int) bool { return toA == 8 && toB == 0 })
}

// Messages with the same key arrive in order, and a suspended message delays the others. There is only one
// consumer, because this client does not release the lock of a queue, which then expires after 60 s.
func goOrdered(t *testing.T, s goSide) {
	s.topic(t, "Steps", 4)
	send := s.sender(t)
	const keys, steps = 3, 20
	for i := range keys * steps {
		key := fmt.Sprint("key", i%keys)
		send(primitive.NewMessage("Steps", fmt.Append(nil, i/keys)).WithShardingKey(key))
	}
	var mu sync.Mutex
	next, refused := map[string]int{}, map[string]bool{} // guarded by mu
	s.consume(t, "steppers", "Steps", func(_ context.Context, m *primitive.MessageExt) consumer.ConsumeResult {
		mu.Lock()
		defer mu.Unlock()
		key, step := m.GetShardingKey(), 0
		fmt.Sscan(string(m.Body), &step)
		if step > next[key] { // repetitions are possible if the client lost its lock
			t.Errorf("of %s arrived %d before %d", key, step, next[key])
		}
		if step == 7 && !refused[key] {
			refused[key] = true
			return consumer.SuspendCurrentQueueAMoment
		}
		next[key] = max(next[key], step+1)
		return consumer.ConsumeSuccess
	}, consumer.WithConsumerOrder(true))
	waitfor.True(t, "all steps", func() bool {
		mu.Lock()
		defer mu.Unlock()
		return next["key0"] == steps && next["key1"] == steps && next["key2"] == steps && len(refused) == keys
	})
}

// A refused message is delivered again, and becomes a dead letter in the end.
func goRetry(t *testing.T, s goSide) {
	s.topic(t, "Parcels", 4)
	s.topic(t, "%RETRY%carriers", 1)
	s.sender(t)(primitive.NewMessage("Parcels", []byte("heavy")))
	var mu sync.Mutex
	var times []int32 // guarded by mu
	s.consume(t, "carriers", "Parcels", func(ctx context.Context, m *primitive.MessageExt) consumer.ConsumeResult {
		mu.Lock()
		defer mu.Unlock()
		if m.Topic != "Parcels" || string(m.Body) != "heavy" {
			t.Errorf("%s of %s arrived", m.Body, m.Topic)
		}
		times = append(times, m.ReconsumeTimes)
		if c, ok := primitive.GetConcurrentlyCtx(ctx); ok {
			c.DelayLevelWhenNextConsume = 1
		}
		return consumer.ConsumeRetryLater
	}, consumer.WithMaxReconsumeTimes(2))
	s.found(t, "%DLQ%carriers")
	var dead inbox
	s.consume(t, "undertakers", "%DLQ%carriers", dead.take)
	waitfor.True(t, "a dead letter", func() bool { return dead.has("heavy") })
	mu.Lock()
	defer mu.Unlock()
	for try := range int32(3) { // the list can have duplicates: the client repeats the request after 3 s without an answer
		if !slices.Contains(times, try) {
			t.Errorf("it arrived as %v", times)
		}
	}
}

// A delayed message arrives in its topic when it is due.
func goDelay(t *testing.T, s goSide) {
	s.topic(t, "Reminders", 4)
	send := s.sender(t)
	got := make(chan *primitive.MessageExt, 10)
	s.consume(t, "drinkers", "Reminders", func(_ context.Context, m *primitive.MessageExt) consumer.ConsumeResult {
		got <- m
		return consumer.ConsumeSuccess
	})
	sent := time.Now().UnixMilli()
	send(primitive.NewMessage("Reminders", []byte("tea")).WithDelayTimeLevel(1))
	m := waitfor.Receive(t, "the message", got)
	if after := time.Now().UnixMilli() - sent; after < 1000 || m.Topic != "Reminders" || string(m.Body) != "tea" {
		t.Errorf("%s of %s arrived after %d ms", m.Body, m.Topic, after)
	}
}

// A pull consumer chooses its offsets, and a later one continues from the committed offset.
func goPull(t *testing.T, s goSide) {
	s.topic(t, "Pages", 1)
	send := s.sender(t)
	for i := range 10 {
		send(primitive.NewMessage("Pages", fmt.Append(nil, i)))
	}
	queue := func() *primitive.MessageQueue { return &primitive.MessageQueue{Topic: "Pages", BrokerName: "broker-a"} }
	// start starts a consumer with an assigned queue: this client commits offsets only for those.
	start := func() rocketmq.PullConsumer {
		var c rocketmq.PullConsumer
		waitfor.Success(t, "a pull consumer", func() error {
			var err error
			c, err = rocketmq.NewPullConsumer(s.options("browsers", []consumer.Option{consumer.WithPullBatchSize(3)})...)
			must(t, err)
			must(t, c.Assign("Pages", []*primitive.MessageQueue{queue()}))
			return c.Start()
		})
		t.Cleanup(func() { c.Shutdown() })
		return c
	}
	poll := func(c rocketmq.PullConsumer, want string) {
		t.Helper()
		var r *consumer.ConsumeRequest
		waitfor.Success(t, want, func() error {
			var err error
			r, err = c.Poll(t.Context(), time.Second)
			return err
		})
		if got := bodies(r.GetMsgList()); got != want {
			t.Errorf("%s arrived, not %s", got, want)
		}
		c.ACK(t.Context(), r, consumer.ConsumeSuccess)
	}
	c := start()
	from := func(offset int64) (r *primitive.PullResult) {
		t.Helper()
		waitfor.Success(t, "an answer", func() error { // fails until a heartbeat has returned the broker's version
			var err error
			r, err = c.PullFrom(t.Context(), queue(), offset, 3)
			return err
		})
		return r
	}
	r := from(6)
	if r.Status != primitive.PullFound || r.NextBeginOffset != 9 || r.MinOffset != 0 || r.MaxOffset != 10 || bodies(r.GetMessageExts()) != "6 7 8" {
		t.Error(r, bodies(r.GetMessageExts()))
	}
	if r := from(99); r.Status != primitive.PullOffsetIllegal || r.NextBeginOffset != 10 {
		t.Error("beyond the end: ", r)
	}
	if at, err := c.OffsetForTimestamp(queue(), 0); err != nil || at != 0 {
		t.Error("by time: ", at, err)
	}
	poll(c, "0 1 2")
	waitfor.Equal(t, "progress", "3", func() string {
		must(t, c.PersistOffset(t.Context(), "Pages"))
		return s.committed(t, "browsers", "Pages", 0)
	})
	must(t, c.Shutdown())
	poll(start(), "3 4 5")
}

func bodies(all []*primitive.MessageExt) string {
	var s []string
	for _, m := range all {
		s = append(s, string(m.Body))
	}
	return strings.Join(s, " ")
}

// A push consumer continues from the offset that an earlier one of its group committed.
func goProgress(t *testing.T, s goSide) {
	s.topic(t, "Bills", 1)
	send := s.sender(t)
	for i := range 10 {
		send(primitive.NewMessage("Bills", fmt.Append(nil, "old ", i)))
	}
	var before, after inbox
	c := s.consume(t, "payers", "Bills", before.take)
	waitfor.Equal(t, "progress", "10", func() string {
		must(t, c.(interface{ PersistConsumerOffset() error }).PersistConsumerOffset()) // else after 10 s
		return s.committed(t, "payers", "Bills", 0)
	})
	must(t, c.Shutdown())
	for i := range 10 {
		send(primitive.NewMessage("Bills", fmt.Append(nil, "new ", i)))
	}
	s.consume(t, "payers", "Bills", after.take)
	waitfor.True(t, "the new ones", func() bool { return after.has("new 9") && after.count() >= 10 })
	if before.count() != 10 || after.count() != 10 || after.has("old 9") {
		t.Errorf("%d arrived before, %d after: %v", before.count(), after.count(), after.got)
	}
}
