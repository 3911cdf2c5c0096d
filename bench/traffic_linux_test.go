package bench

import (
	"testing"

	"github.com/warmlog/warmlog/internal/testing/endtoend"
)

// BenchmarkTraffic sends to warmlog serve over RocketMQ's protocol, and pulls at the end of the queues. The floor is a
// server that answers each send without storing it.
func BenchmarkTraffic(b *testing.B) { endtoend.Compare(b) }
