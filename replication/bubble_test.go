package replication_test

import (
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/replication/internal/network"
)

// latency is that of a network in memory. Without it, a reaction would have the same simulated time as its cause.
const latency = time.Millisecond

// bubbles has the *memnet.Process of each test that runs in a bubble, by its *testing.T.
var bubbles sync.Map

// bubble runs a test in parallel with others, on the simulated clock of testing/synctest. The helpers of this package
// connect its nodes through a network in memory. Their stores are real files.
//
// The clock advances when all goroutines of the test wait for channels or timers. It stands still while one of them
// waits for a mutex or a real socket, and the test then hangs.
func bubble(t *testing.T, test func(*testing.T)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		bubbles.Store(t, memnet.New(latency).Process(netip.MustParseAddr("127.0.0.1")))
		t.Cleanup(func() { bubbles.Delete(t) })
		test(t)
	})
}

// inBubble returns a subtest that runs in a bubble. A bubble cannot have subtests.
func inBubble(test func(*testing.T)) func(*testing.T) {
	return func(t *testing.T) { bubble(t, test) }
}

// networkOf returns the network of a test: one in memory in a bubble, and otherwise the kernel's.
func networkOf(t testing.TB) replication.Network {
	if process, ok := bubbles.Load(t); ok {
		return process.(*memnet.Process)
	}
	return network.TCP{}
}

// tryStart is [replication.Start] on the network of a test. On the real one, any port means a reserved one.
func tryStart(t testing.TB, store *warmlog.Store, o replication.Options) (*replication.Node, error) {
	if _, simulated := bubbles.Load(t); simulated {
		o = o.WithNetwork(networkOf(t))
	} else if o.Listen == "127.0.0.1:0" {
		o.Listen = testport.Address(t)
	}
	return replication.Start(store, o)
}

// socket has the methods that the connections of both networks have beside those of [net.Conn].
type socket interface {
	CloseWrite() error
	SetLinger(seconds int) error
}
