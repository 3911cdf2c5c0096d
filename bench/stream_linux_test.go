package bench

import (
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/testing/backlog"
)

// BenchmarkStream appends without pauses in one goroutine, while one group runs Consume.
//
// It measures the second of two phases of 2 s, after a pause in which the host takes free memory back. The floor writes
// records of the same size to a file, a MiB at a time, while another goroutine reads a byte of each from a mapping.
func BenchmarkStream(b *testing.B) {
	for _, s := range backlog.Streams {
		b.Run(s.String(), func(b *testing.B) {
			backlog.ReportMedians(b, func() backlog.Figures {
				backlog.Settle()
				ours := s.Rate(b)
				backlog.Settle()
				floor := streamFloor(b, s.Body)
				return backlog.Figures{"msg/s": ours, "floor-msg/s": floor, "of-floor": ours / floor}
			})
		})
	}
}

// streamFloor returns the rate at which records without checksums, offsets or queues get through a file. The producer
// collects a MiB of them in a buffer and writes that. The consumer reads a byte of each body from a mapping.
func streamFloor(b *testing.B, body int) float64 {
	const writeBytes, maxFile = 1 << 20, 1 << 38
	file, err := os.CreateTemp("", "warmlog-stream-")
	check(b, err)
	defer func() { check(b, os.Remove(file.Name())) }()
	defer func() { check(b, file.Close()) }()
	mapped, err := unix.Mmap(int(file.Fd()), 0, maxFile, unix.PROT_READ, unix.MAP_SHARED)
	check(b, err)
	defer func() { check(b, unix.Munmap(mapped)) }()

	size := framing.MinSize + len(backlog.Topic) + body
	record, perWrite := slices.Repeat([]byte{1}, size), writeBytes/size
	var written, delivered atomic.Int64
	var consuming sync.WaitGroup
	defer consuming.Wait()
	grown := make(chan struct{}, 1)
	defer close(grown)
	consuming.Go(func() {
		var at int64
		for range grown {
			var sum int64
			for end := written.Load(); at < end; at += int64(size) {
				sum += int64(mapped[at+int64(size-body)])
			}
			delivered.Add(sum)
		}
	})
	var buffer []byte
	return backlog.StreamRate(b, &delivered, func() int {
		buffer = buffer[:0]
		for range perWrite {
			buffer = append(buffer, record...)
		}
		_, err := file.Write(buffer)
		check(b, err)
		written.Add(int64(len(buffer)))
		select {
		case grown <- struct{}{}:
		default: // the consumer has not taken the last signal yet
		}
		return perWrite
	})
}
