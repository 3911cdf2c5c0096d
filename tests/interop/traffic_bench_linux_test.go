package interop

import (
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/endtoend"
)

// BenchmarkTraffic is that of package bench, with RocketMQ as a further contender.
//
// RocketMQ takes a third of its first time for a message once the JVM has compiled it, which needs about a million
// messages. So all masters run in the same JVM, and each row warms it up until the compilers are almost idle.
func BenchmarkTraffic(b *testing.B) {
	const (
		warmUp       = 10 * time.Second
		maxCompiling = warmUp / 20
	)
	master, slave := newBenchJVM(b), newBenchJVM(b)
	start := func(b *testing.B, conf endtoend.Conf) *os.Process {
		jvm := master
		if conf.IsSlave {
			jvm = slave
		}
		jvm.call(b, append([]string{"broker", "real"}, conf.Settings...)...)
		b.Cleanup(func() { jvm.call(b, "stop", "real") })
		return jvm.cmd.Process
	}
	var compiled time.Duration
	isWarm := func(t testing.TB) bool {
		before := compiled
		compiled = master.compileTime(t) + slave.compileTime(t)
		return compiled-before <= maxCompiling
	}
	endtoend.Compare(b, endtoend.Contender{Name: "real", Start: start, WarmUp: warmUp, IsWarm: isWarm})
}

// compileTime returns the time that the JVM has spent compiling.
func (j benchJVM) compileTime(t testing.TB) time.Duration {
	ms, err := strconv.ParseInt(j.call(t, "compileTime"), 10, 64)
	must(t, err)
	return time.Duration(ms) * time.Millisecond
}
