package cluster_test

import (
	"context"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/testproc"
	"github.com/warmlog/warmlog/replication"
)

// tap is a network that records both directions of each connection. It can deliver one write twice.
type tap struct {
	replication.Network
	seen    *testproc.Log
	repeats func(written []byte) bool
}

func (n tap) Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := n.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return tapped{conn, n}, nil
}

type tapped struct {
	net.Conn
	tap
}

func (c tapped) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	_, _ = c.seen.Write(b[:n]) // cannot fail
	return n, err
}

func (c tapped) Write(b []byte) (int, error) {
	_, _ = c.seen.Write(b) // cannot fail
	if c.repeats(b) {
		_, _ = c.Conn.Write(b) // the next write fails, too
	}
	return c.Conn.Write(b)
}

func TestNetworkNeitherReadsNorRepeatsWhatASecretProtects(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		const size = 10_000 // only the forwarded append makes a slave write so much
		var seen testproc.Log
		var once sync.Once
		isRepeated := false
		repeats := func(written []byte) (isFirst bool) {
			if len(written) > size {
				once.Do(func() { isFirst, isRepeated = true, true })
			}
			return isFirst
		}
		all := newPeers(t, 3)
		for _, p := range all {
			r := &p.options.Node.Replication
			r.Network = tap{r.Network, &seen, repeats}
		}
		all = all.open().settled()
		sent := all[1].send(strings.Repeat("wage", size/4), 2)
		if got := all[2].bodies(topic); len(got) != len(sent) || !isRepeated {
			t.Errorf("%d appends have stored %d messages; a write was repeated: %v", len(sent), len(got), isRepeated)
		}
		// Each hello of a node names its cluster, and so does each handshake of a voter.
		for _, private := range []string{"wagewage", topic, `"cluster"`, `"kind"`, all[0].options.Self} {
			if seen.Count(private) > 0 {
				t.Errorf("the network has seen %s", private)
			}
		}
	})
}
