package bench

import (
	"fmt"
	"sync"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/message"
)

// BenchmarkReplicationStream appends bursts of messages of 1 KiB, and waits until a slave has each burst. It reports
// the processor time of both nodes for a message. The floor is that of one round trip over TCP for each burst.
func BenchmarkReplicationStream(b *testing.B) {
	for _, burst := range []int{1, 16, 64} {
		b.Run(fmt.Sprintf("burst=%d", burst), func(b *testing.B) {
			store, m := confirmed(b), &message.Message{Topic: topic, Body: make([]byte, bodySize)}
			ping, end := pinged(b)
			defer end()
			var waiting sync.WaitGroup
			done := func(_ warmlog.Appended, err error) {
				if err != nil {
					b.Error(err)
				}
				waiting.Done()
			}
			appends := func() {
				waiting.Add(burst)
				for range burst {
					store.AppendAsync(m, warmlog.StoreDefault, done)
				}
				waiting.Wait()
			}
			rounds := repeats(11)
			bursts := max(b.N/rounds/burst, 1)
			perMessage := func(f func()) float64 {
				_, before := cpuTimes(b)
				for range bursts {
					f()
				}
				_, after := cpuTimes(b)
				return max(float64(after-before), 1) / 1e3 / float64(bursts*burst)
			}
			var times, ratios []float64
			b.ResetTimer()
			for range rounds {
				own := perMessage(appends)
				times, ratios = append(times, own), append(ratios, own/perMessage(ping))
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(median(times), "cpu-us/msg")
			b.ReportMetric(median(ratios), "x-round-trip")
		})
	}
}
