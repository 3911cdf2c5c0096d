package s3test

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/testport"
)

// Proxy forwards HTTP/1 to a server. It copies answers without parsing them, so that it takes little from a benchmark.
type Proxy struct {
	// Endpoint is its URL, which replaces that of the server.
	Endpoint string
	// Connections and Requests count those that it has forwarded. Uploaded are the bytes of the requests, and
	// Downloaded those of the answers, both with their headers.
	Connections, Requests, Uploaded, Downloaded atomic.Int64

	server string
	delay  time.Duration

	mu   sync.Mutex
	link context.Context // ends at a cut
	cut  context.CancelFunc
}

// NewProxy starts a proxy that delays each request to an endpoint. It ends with the test.
func NewProxy(t testing.TB, endpoint string, delay time.Duration) *Proxy {
	t.Helper()
	listener := testport.Listen(t)
	p := &Proxy{
		Endpoint: "http://" + listener.Addr().String(), server: strings.TrimPrefix(endpoint, "http://"), delay: delay,
	}
	p.Restore()
	var running sync.WaitGroup
	running.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			running.Go(func() { p.serve(client) })
		}
	})
	t.Cleanup(func() {
		_ = listener.Close()
		p.Cut()
		running.Wait()
	})
	return p
}

// Cut closes all connections, also within a transfer, and closes new ones until Restore.
func (p *Proxy) Cut() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cut()
}

// Restore ends a cut.
func (p *Proxy) Restore() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.link == nil || p.link.Err() != nil {
		p.link, p.cut = context.WithCancel(context.Background())
	}
}

func (p *Proxy) serve(client net.Conn) {
	var directions sync.WaitGroup
	defer directions.Wait()
	defer client.Close()
	p.mu.Lock()
	ctx, end := context.WithCancel(p.link)
	p.mu.Unlock()
	defer end()
	server, err := new(net.Dialer).DialContext(ctx, "tcp", p.server)
	if err != nil {
		return
	}
	defer server.Close()
	p.Connections.Add(1)
	directions.Go(func() {
		defer end()
		p.forwardRequests(ctx, bufio.NewReader(client), meter{ctx, server, &p.Uploaded})
	})
	directions.Go(func() {
		defer end()
		answers := struct{ io.Reader }{server} // its WriteTo would use a small buffer
		_, _ = io.CopyBuffer(meter{ctx, client, &p.Downloaded}, answers, make([]byte, 256<<10))
	})
	<-ctx.Done()
}

func (p *Proxy) forwardRequests(ctx context.Context, client *bufio.Reader, server io.Writer) {
	for {
		request, err := http.ReadRequest(client)
		if err != nil {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(p.delay):
		}
		p.Requests.Add(1)
		if request.Write(server) != nil {
			return
		}
	}
}

// meter counts bytes before their receiver can see them, and passes none after its context has ended.
type meter struct {
	ctx   context.Context
	to    io.Writer
	bytes *atomic.Int64
}

func (m meter) Write(b []byte) (int, error) {
	if err := m.ctx.Err(); err != nil {
		return 0, err
	}
	m.bytes.Add(int64(len(b)))
	return m.to.Write(b)
}
