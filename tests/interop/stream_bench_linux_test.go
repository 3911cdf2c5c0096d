package interop

import (
	"fmt"
	"os"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/backlog"
)

// BenchmarkStream compares one producer without pauses, and one consumer that follows it, with Aeron Archive. That has
// neither batches nor queues, so its work depends only on the size of the bodies.
func BenchmarkStream(b *testing.B) {
	jvm := newBenchJVM(b)
	for _, s := range backlog.Streams {
		b.Run(s.String(), func(b *testing.B) {
			backlog.ReportMedians(b, func() backlog.Figures {
				backlog.Settle()
				ours := s.Rate(b)
				backlog.Settle()
				theirs := jvm.aeronRate(b, s.Body)
				return backlog.Figures{"msg/s": ours, "aeron-msg/s": theirs, "of-aeron": ours / theirs}
			})
		})
	}
}

// aeronRate is [backlog.Stream.Rate] for Aeron Archive.
func (j benchJVM) aeronRate(b *testing.B, body int) (rate float64) {
	dir, err := os.MkdirTemp("", "warmlog-aeron-")
	must(b, err)
	defer func() { must(b, os.RemoveAll(dir)) }()
	_, err = fmt.Sscan(j.call(b, "aeronStream", dir, fmt.Sprint(body), fmt.Sprint(int64(backlog.StreamPhase()))), &rate)
	must(b, err)
	return rate
}
