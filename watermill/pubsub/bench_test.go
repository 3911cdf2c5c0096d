package pubsub_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/watermill/pubsub"
)

// BenchmarkPublish times single messages of 100 B at a node with empty options. Set TMPDIR to a directory on a disk,
// because the files of these tests are otherwise in memory, where a sync costs nothing.
func BenchmarkPublish(b *testing.B) {
	for _, callers := range []int{1, 64} {
		b.Run(fmt.Sprint("callers=", callers), func(b *testing.B) {
			n, err := node.Open(b.Context(), b.TempDir(), node.Options{})
			must(b, err)
			b.Cleanup(func() { must(b, n.Close()) })
			p, err := pubsub.NewPublisher(n)
			must(b, err)
			var sent atomic.Int64
			var running sync.WaitGroup
			b.ResetTimer()
			for range callers {
				running.Go(func() {
					for sent.Add(1) <= int64(b.N) {
						if err := p.Publish(topic, message.NewMessage("id", make([]byte, 100))); err != nil {
							b.Error(err)
							return
						}
					}
				})
			}
			running.Wait()
		})
	}
}
