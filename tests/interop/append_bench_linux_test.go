package interop

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/backlog"
)

// BenchmarkAppendStore fills a new store of each engine in turn, from one goroutine or thread. Messages have a tag, a
// key and a unique key. The time ends when all are dispatched.
func BenchmarkAppendStore(b *testing.B) {
	real := newBenchJVM(b)
	for _, shape := range backlog.FillShapes {
		b.Run(shape.String(), func(b *testing.B) {
			n := backlog.FillMessages(shape)
			real.fill(b, shape, n/4) // so that the JVM compiles the code
			backlog.ReportMedians(b, func() backlog.Figures {
				ours, theirs := float64(backlog.Fill(b, shape, true, n)), float64(real.fill(b, shape, n))
				return backlog.Figures{
					"ns/msg": ours / float64(n), "real-ns/msg": theirs / float64(n), "of-real": theirs / ours,
				}
			})
		})
	}
}

// fill is [backlog.Fill] for RocketMQ's store.
func (j benchJVM) fill(b *testing.B, shape backlog.Shape, n int) (took time.Duration) {
	dir, err := os.MkdirTemp("", "warmlog-fill-")
	must(b, err)
	defer func() { must(b, os.RemoveAll(dir)) }()
	name := fmt.Sprint(ports(b))
	j.call(b, "store", name, dir)
	defer j.call(b, "stop", name)
	text := j.call(b, "fill", name, backlog.Topic, fmt.Sprint(shape.Queues), fmt.Sprint(shape.Body), fmt.Sprint(n))
	_, err = fmt.Sscan(text, &took)
	must(b, err)
	return took
}
