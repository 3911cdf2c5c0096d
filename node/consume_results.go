package node

import "github.com/warmlog/warmlog/message"

// Results collects the messages that the function of [Node.Consume] makes of one batch: see [ConsumeOptions].Results.
// The zero value is ready for use. Each loop needs its own.
type Results struct{ messages []*message.Message }

// Add adds results, for any topics and queues. They may refer to the bytes of the batch, and must not change until the
// next call of the function. They are dropped if the function fails.
func (r *Results) Add(ms ...*message.Message) { r.messages = append(r.messages, ms...) }

func (r *Results) reset() {
	clear(r.messages)
	r.messages = r.messages[:0]
}
