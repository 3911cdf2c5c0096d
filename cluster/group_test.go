package cluster_test

import (
	"context"
	"fmt"
	"os"
	"slices"
	"testing"

	"go.uber.org/goleak"

	"github.com/warmlog/warmlog/cluster"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/tempdir"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
)

func TestMain(m *testing.M) {
	tempdir.InMemory()
	goleak.VerifyTestMain(m)
}

var must = storetest.Must

const topic = "orders"

// peer is a node on a machine of its own in a bubble.
type peer struct {
	*node.Node
	t       *testing.T
	dir     string
	options cluster.Options
	machine *bubble.Machine
}

type peers []*peer

// newPeers returns the nodes of a group, which are not open yet.
func newPeers(t *testing.T, count int) (all peers) {
	var addresses []string
	for range count {
		p := &peer{t: t, dir: t.TempDir()}
		r := &p.options.Node.Replication
		p.machine = bubble.Connect(t, r)
		p.options.Self, p.options.Secret = r.Listen, []byte("sixteen bytes or more")
		r.Listen, r.TrustedNetwork = "", false
		store := &p.options.Node.Store
		store.SegmentSize, store.QueueFileSize, store.IndexEntries = 1<<20, 20_000, 4096
		store.Deduplication.MaxBytes = 1 << 20
		all, addresses = append(all, p), append(addresses, p.options.Self)
	}
	for _, p := range all {
		p.options.Peers = addresses
	}
	return all
}

func (p *peer) open() *peer {
	p.t.Helper()
	n, err := cluster.Open(p.t.Context(), p.dir, p.options)
	must(p.t, err)
	p.t.Cleanup(func() { _ = n.Close() })
	p.Node = n
	return p
}

func (p *peer) close() { must(p.t, p.Close()) }

// wipe gives a closed node an empty disk.
func (p *peer) wipe() { must(p.t, os.RemoveAll(p.dir)) }

func (all peers) open() peers {
	for _, p := range all {
		p.open()
	}
	return all
}

func (all peers) close() {
	for _, p := range all {
		p.close()
	}
}

// openThree opens a group, and returns it with its master first, once all nodes are in sync.
func openThree(t *testing.T) peers { return newPeers(t, 3).open().settled() }

// settled waits until all nodes are in sync, and returns them with their master first.
func (all peers) settled() peers {
	t := all[0].t
	t.Helper()
	master := waitfor.State(t, "a master with all nodes in sync", func() (int, bool) {
		i := slices.IndexFunc(all, func(p *peer) bool { return p.Status().Role == node.Master })
		return i, i >= 0 && len(all[i].Status().Replication.InSync) == len(all)
	})
	for _, p := range all {
		waitfor.Call(t, "the node", p.Sync)
	}
	return slices.Concat(all[master:], all[:master])
}

// awaitVotes waits until each node knows of a vote for each node. A node with an empty disk gets one after a while.
func (all peers) awaitVotes() {
	lacksVote := func(v replication.Voter) bool { return !v.Votes || !v.Answers }
	for _, p := range all {
		p.t.Helper()
		waitfor.Equal(p.t, "the voters", len(all), func() int {
			return len(slices.DeleteFunc(p.Replication().Voters(), lacksVote))
		})
	}
}

// cut sets a fault in both directions between a node and some others.
func (p *peer) cut(f memnet.Fault, others ...*peer) {
	for _, other := range others {
		p.machine.SetFault(other.machine, f)
		other.machine.SetFault(p.machine, f)
	}
}

func text(body string) *message.Message { return &message.Message{Topic: topic, Body: []byte(body)} }

// send appends messages, whose bodies are a label and a number, and returns those.
func (p *peer) send(label string, count int) (bodies []string) {
	p.t.Helper()
	for i := range count {
		bodies = append(bodies, fmt.Sprint(label, i))
		waitfor.Call(p.t, "the append", func(ctx context.Context) error {
			_, err := p.Append(ctx, text(bodies[i]))
			return err
		})
	}
	return bodies
}

// bodies returns those in queue 0 of a topic, after Sync.
func (p *peer) bodies(topic string) (all []string) {
	p.t.Helper()
	waitfor.Call(p.t, "the barrier", p.Sync)
	if end, _ := p.Store().QueueEnd(p.t.Context(), topic, 0); end == 0 {
		return nil
	}
	for v, err := range p.Store().Messages(p.t.Context(), topic, 0, 0) {
		must(p.t, err)
		all = append(all, string(v.Body()))
	}
	return all
}

func (p *peer) has(want ...string) {
	p.t.Helper()
	if got := p.bodies(topic); !slices.Equal(got, want) {
		p.t.Errorf("%s has %d messages instead of %d: %.1000s", p.options.Self, len(got), len(want), fmt.Sprint(got))
	}
}

// lose closes some nodes, and gives them empty disks.
func (all peers) lose() {
	for _, p := range all {
		p.close()
		p.wipe()
	}
}
