// Package delay simulates the distance between two machines, for benchmarks that run on one. It keeps the order of the
// bytes, and loses none.
package delay

import (
	"bytes"
	"io"
	"net"
	"sync/atomic"
	"time"
)

const window = 4 << 20 // bytes in flight per direction

// Carry copies data between two connections with a delay. When either of them ends, it closes both.
func Carry(to, from net.Conn, latency time.Duration) {
	type piece struct {
		b   []byte
		due time.Time
	}
	const size = 64 << 10
	way := make(chan piece, 1<<14) // long enough that only the window limits a sender of small frames
	var inFlight atomic.Int64
	arrived := make(chan struct{}, 1)
	go func() {
		defer close(way)
		b := make([]byte, size)
		for {
			for inFlight.Load()+size > window {
				<-arrived
			}
			n, err := io.ReadAtLeast(from, b, 1)
			if err != nil {
				return
			}
			inFlight.Add(int64(n))
			way <- piece{bytes.Clone(b[:n]), time.Now().Add(latency)}
		}
	}()
	for p := range way {
		time.Sleep(time.Until(p.due))
		if _, err := to.Write(p.b); err != nil {
			_ = from.Close() // ends the reader, and so this loop
		}
		inFlight.Add(-int64(len(p.b)))
		select {
		case arrived <- struct{}{}:
		default:
		}
	}
	_, _ = to.Close(), from.Close() // the other direction may have closed them
}
