package bench

import (
	"net/netip"
	"testing"

	"github.com/warmlog/warmlog/message"
)

// BenchmarkHeaders checks and encodes a message with three headers of text and one of 16 bytes, and reads these. The
// floor has four properties of the same sizes.
func BenchmarkHeaders(b *testing.B) {
	with := &message.Message{Topic: topic, Body: make([]byte, 128), Headers: []message.Header{
		{Name: "traceparent", Value: []byte("00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01")},
		{Name: "content-type", Value: []byte("application/json")},
		{Name: "source", Value: []byte("billing")},
		{Name: "id", Value: []byte("\xff123456789abcdef")},
	}}
	floor := &message.Message{Topic: topic, Body: with.Body}
	for _, h := range with.Headers {
		floor.Properties = append(floor.Properties, message.Property{Name: h.Name, Value: string(h.Value)})
	}
	b.Run("write", func(b *testing.B) {
		var record []byte
		write := func(m *message.Message) func(int) {
			return func(n int) {
				for range n {
					check(b, m.Validate(false))
					record = message.AppendRecord(record[:0], m, netip.AddrPort{}, false)
				}
			}
		}
		b.ReportAllocs()
		alternate(b, 1, write(with), write(floor))
	})
	b.Run("read", func(b *testing.B) {
		v := message.ViewOf(message.AppendRecord(nil, with, netip.AddrPort{}, false))
		ofFloor := message.ViewOf(message.AppendRecord(nil, floor, netip.AddrPort{}, false))
		read := 0
		b.ReportAllocs()
		alternate(b, 1, func(n int) {
			for range n {
				for name, value := range v.Headers() {
					read += len(name) + len(value)
				}
			}
		}, func(n int) {
			for range n {
				for name, value := range ofFloor.Properties().All() {
					read += len(name) + len(value)
				}
			}
		})
	})
}
