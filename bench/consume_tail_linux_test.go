package bench

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

// BenchmarkConsumeTail appends 2,000 messages a second to 8 queues, while 100 groups wait for them in Consume. An
// operation is one message. The figure is the processor time of the whole process for each delivery.
func BenchmarkConsumeTail(b *testing.B) {
	const groups, queues, interval = 100, 8, time.Second / 2000
	n := openAlone(b)
	ctx, stop := context.WithCancel(b.Context())
	var loops sync.WaitGroup
	defer loops.Wait()
	defer stop()
	var delivered atomic.Int64
	for i := range groups {
		loops.Go(func() {
			o := node.ConsumeOptions{Topic: topic, Group: fmt.Sprint("readers", i)}
			err := n.Consume(ctx, o, func(records []message.View) error {
				delivered.Add(int64(len(records)))
				return nil
			})
			if !errors.Is(err, context.Canceled) {
				b.Error(err)
			}
		})
	}
	m, sent := &message.Message{Topic: topic, Body: make([]byte, 1024)}, 0
	send := func(count int) {
		for began, end := time.Now(), sent+count; sent < end; sent++ {
			if began = began.Add(interval); time.Now().Before(began) {
				time.Sleep(time.Millisecond)
			}
			m.QueueID = int32(sent % queues)
			_, err := n.Append(ctx, m)
			check(b, err)
		}
		waitfor.Equal(b, "the deliveries", int64(sent*groups), delivered.Load)
	}
	send(queues)
	b.ReportAllocs()
	b.ResetTimer()
	_, before := cpuTimes(b)
	send(b.N)
	_, after := cpuTimes(b)
	b.ReportMetric(float64(after-before)/float64(b.N*groups), "cpu-ns/delivery")
}
