package etcdlease_test

import (
	"crypto/tls"
	"net"
	"sync"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/testport"
)

// network is a TCP proxy in front of etcd. Each direction can be blocked: its bytes wait, as in a partition, and arrive
// when the direction is open again.
type network struct {
	address string
	to      string         // guarded by mu
	open    sync.WaitGroup // goroutines

	mu       sync.Mutex
	changed  *sync.Cond
	requests bool // blocked; guarded by mu
	answers  bool // blocked; guarded by mu
	closed   bool // guarded by mu
	conns    map[net.Conn]bool
	dead     map[net.Conn]bool // these never carry anything again; guarded by mu
}

// newNetwork returns a proxy that requires TLS if there is a configuration.
func newNetwork(t *testing.T, to string, config *tls.Config) *network {
	t.Helper()
	l := testport.Listen(t)
	if config != nil {
		l = tls.NewListener(l, config)
	}
	n := &network{address: l.Addr().String(), to: to, conns: map[net.Conn]bool{}, dead: map[net.Conn]bool{}}
	n.changed = sync.NewCond(&n.mu)
	n.open.Go(func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			n.mu.Lock()
			to := n.to
			n.mu.Unlock()
			server, err := net.Dial("tcp", to)
			if err != nil {
				client.Close()
				continue
			}
			n.mu.Lock()
			n.conns[client], n.conns[server] = true, true
			n.mu.Unlock()
			n.open.Go(func() { n.carry(server, client, client, &n.requests) })
			n.open.Go(func() { n.carry(client, server, client, &n.answers) })
		}
	})
	t.Cleanup(func() {
		l.Close()
		n.set(func() { n.closed = true })
		n.closeConnections()
		n.open.Wait()
	})
	return n
}

func (n *network) set(change func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change()
	n.changed.Broadcast()
}

// block sets which directions are blocked.
func (n *network) block(requests, answers bool) {
	n.set(func() { n.requests, n.answers = requests, answers })
}

// killConnections lets the present connections carry nothing any more, without closing them.
func (n *network) killConnections() {
	n.set(func() {
		for c := range n.conns {
			n.dead[c] = true
		}
	})
}

// redirect puts another etcd behind the proxy.
func (n *network) redirect(to string) {
	n.set(func() { n.to = to })
	n.closeConnections()
}

func (n *network) closeConnections() {
	n.set(func() {
		for c := range n.conns {
			c.Close()
		}
	})
}

// carry copies one direction of a client's connection.
func (n *network) carry(to, from, client net.Conn, blocked *bool) {
	defer to.Close()
	defer from.Close()
	buf := make([]byte, 32<<10)
	for {
		got, err := from.Read(buf)
		n.mu.Lock()
		for (*blocked || n.dead[client]) && !n.closed && err == nil {
			n.changed.Wait()
		}
		n.mu.Unlock()
		if _, failed := to.Write(buf[:got]); err != nil || failed != nil {
			return
		}
	}
}
