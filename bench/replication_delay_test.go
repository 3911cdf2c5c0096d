package bench

import (
	"net"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog/bench/internal/delay"
)

// distant returns the address of a proxy with latency: data arrives that much later in each direction, with a limited
// number of bytes in flight.
func distant(b *testing.B, to string, latency time.Duration) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(b, err)
	var links sync.WaitGroup
	b.Cleanup(func() {
		listener.Close()
		links.Wait()
	})
	links.Go(func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", to)
			if err != nil {
				near.Close()
				continue
			}
			links.Go(func() { delay.Carry(far, near, latency) })
			links.Go(func() { delay.Carry(near, far, latency) })
		}
	})
	return listener.Addr().String()
}
