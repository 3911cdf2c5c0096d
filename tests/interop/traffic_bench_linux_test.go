package interop

import (
	"os"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/endtoend"
)

// BenchmarkTraffic is that of package bench, with RocketMQ as a further contender. Each broker has its own JVM.
func BenchmarkTraffic(b *testing.B) {
	needJava(b)
	start := func(b *testing.B, conf endtoend.Conf) *os.Process {
		jvm := newBenchJVM(b)
		jvm.call(b, append([]string{"broker", "real"}, conf.Settings...)...)
		return jvm.cmd.Process
	}
	endtoend.Compare(b, endtoend.Contender{Name: "real", Start: start, WarmUp: 25 * time.Second})
}
