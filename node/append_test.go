package node_test

import (
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// In real time, a confirmation that only a heartbeat or a timeout brings on would look like a busy machine. Without
// latency, confirmations race with the appends that wait for them.
func TestConfirmedAppendWaitsOnlyForTheNetwork(t *testing.T) {
	type load struct {
		producers int32
		latency   time.Duration
	}
	bubble.Each(t, map[string]load{
		"one producer": {1, bubble.Latency}, "one producer without latency": {1, 0},
		"64 producers": {64, bubble.Latency}, "64 producers without latency": {64, 0},
	}, func(t *testing.T, l load) {
		master, slave := openPair(t, synchronous, smallSegments)
		path := memnet.Fault{Delay: l.latency - bubble.Latency}
		master.machine.SetFault(slave.machine, path)
		slave.machine.SetFault(master.machine, path)
		time.Sleep(2 * bubble.Latency) // for the bytes that are under way
		limit := 2 * l.latency
		if l.producers > 1 { // an append can also wait for the confirmation of earlier ones
			limit *= 2
		}
		var producers sync.WaitGroup
		for queue := range l.producers {
			producers.Go(func() {
				for offset := range int64(filled / l.producers) {
					began := time.Now()
					_, err := master.Append(t.Context(), storetest.Message(topic, queue, offset, 1024))
					if took := time.Since(began); err != nil || took > limit {
						t.Errorf("message %d of queue %d takes %v: %v", offset, queue, took, err)
						return
					}
				}
			})
		}
		producers.Wait()
	})
}
