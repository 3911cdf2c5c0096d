package bench

import (
	"testing"

	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

// BenchmarkConsumeResults is BenchmarkConsume with one result of the same size for each message.
func BenchmarkConsumeResults(b *testing.B) {
	run := func(b *testing.B, durable bool) {
		var results node.Results
		var copies [32]message.Message
		consumeInput(b, node.ConsumeOptions{Results: &results, Durable: durable}, func(records []message.View) {
			for i := range records {
				copies[i] = message.Message{Topic: "results", Body: records[i].Body()}
				results.Add(&copies[i])
			}
		})
	}
	b.Run("plain", func(b *testing.B) { run(b, false) })
	b.Run("durable", func(b *testing.B) { run(b, true) })
}
