package cluster_test

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/replication/raftlease"
)

// atAddressOf returns a new group whose first node has the machine of a closed node.
func atAddressOf(absent *peer, size int) peers {
	all := newPeers(absent.t, size)
	p := all[0]
	p.machine, p.options.Node.Replication.Network = absent.machine, absent.machine
	p.options.Self, p.options.Peers[0] = absent.options.Self, absent.options.Self // all nodes share the list
	return all
}

// elect restarts nodes, so that one of them fences all nodes that it knows, in a later term.
func (all peers) elect() {
	all.close()
	all.open()
}

func TestGroupAtAReusedAddressKeepsItsOwnLog(t *testing.T) {
	type scenario struct{ size, messages int }
	bubble.Each(t, map[string]scenario{
		"three nodes": {3, 2}, "lone node": {1, 2}, "beside an empty log": {3, 0},
	}, func(t *testing.T, s scenario) {
		first := openThree(t)
		production := first[0].send("production", s.messages)
		first.settled()[2].close()
		second := atAddressOf(first[2], s.size)
		second[0].open()
		first[:2].elect()
		first[1].has(production...)

		second[1:].open()
		staging := second[0].send("staging", 2)
		epoch := second.settled()[0].Replication().Epoch()
		first[:2].elect()
		production = append(production, first[1].send("more", 1)...)
		staging = append(staging, second[0].send("further", 1)...)
		first[0].has(production...)
		for _, p := range second {
			if p.has(staging...); p.Replication().Epoch() != epoch {
				t.Errorf("%s has the epoch %v, want %v", p.options.Self, p.Replication().Epoch(), epoch)
			}
		}
	})
}

// The first group has lost its voters, and cannot begin again without the node whose address the second one has.
func TestNodesWithoutVotersDoNotJoinTheGroupAtOneOfTheirAddresses(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		first := openThree(t)
		production := first[0].send("production", 2)
		first.settled().close()
		for _, p := range first {
			must(t, os.RemoveAll(filepath.Join(p.dir, "voter")))
		}
		first[:2].open()
		second := atAddressOf(first[2], 3).open()
		staging := second[0].send("staging", 1)
		first[0].wantNoAppend()
		second.settled()[1].has(staging...)

		second.close()
		first[2].open().has(production...)
	})
}

func (p *peer) wantNoAppend() {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), 20*time.Second)
	defer cancel()
	if _, err := p.Append(ctx, text("misdirected")); !errors.Is(err, context.DeadlineExceeded) {
		p.t.Errorf("an append returns %v", err)
	}
}

// staleDNS is a network on which one address leads to another one.
type staleDNS struct {
	replication.Network
	name, leadsTo string
}

func (d staleDNS) Dial(ctx context.Context, address string) (net.Conn, error) {
	if address == d.name {
		address = d.leadsTo
	}
	return d.Network.Dial(ctx, address)
}

func TestSlaveNeitherFollowsNorCallsTheMasterOfAnotherGroup(t *testing.T) {
	bubble.Each(t, map[string]func(*peer){
		"with its state": func(*peer) {}, "new disk": (*peer).wipe,
	}, func(t *testing.T, change func(*peer)) {
		first, second := openThree(t), openThree(t)
		production, staging := first[0].send("production", 2), second[0].send("staging", 3)
		slave := first.settled()[2]
		slave.close()
		change(slave)
		r := &slave.options.Node.Replication
		r.Network = staleDNS{slave.machine, first[0].options.Self, second[0].options.Self}
		slave.open().wantNoAppend()
		second[0].has(staging...)

		slave.close()
		r.Network = slave.machine
		slave.open().has(production...)
	})
}

// withoutOrigin is the lease of a node that names no origin of its voters and checks none, like one of release 0.8.
type withoutOrigin struct{ replication.VotingLease }

func (p *peer) openWithoutOrigin(isFirst bool) (closeAll func()) {
	return p.openWrapped(isFirst, func(l *raftlease.Lease) replication.Lease { return withoutOrigin{l} })
}

// openAllWithoutOrigin opens a new group, and returns its messages and the function that closes it.
func (all peers) openAllWithoutOrigin() (bodies []string, closeAll func()) {
	var closers []func()
	for i, p := range all {
		closers = append(closers, p.openWithoutOrigin(i == 0))
	}
	bodies = all[0].send("production", 2)
	all.settled()
	// A voter that has just joined has not saved the addresses of the others yet, and could not give their seats to new
	// disks. Only its next tick does that, and the clock of the bubble has hardly moved so far.
	time.Sleep(time.Second)
	return bodies, func() {
		for _, closeOne := range closers {
			closeOne()
		}
	}
}

func TestNewNodeIgnoresAnotherGroupThatNamesNoOrigin(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		first := newPeers(t, 3)
		production, closeAll := first.openAllWithoutOrigin()
		closeAll()
		second := atAddressOf(first[2], 3)
		second[0].openWired(true)
		first[0].openWithoutOrigin(false)
		first[1].openWithoutOrigin(false)
		first[0].has(production...)
		second[1].openWired(true)
		second[2].openWired(true)
		second[0].has(second[0].send("staging", 1)...)
		first[1].has(production...)
	})
}

// The only node with a log needs the answers of the two others for its election.
func TestNewDiskAnswersItsOwnGroupThatNamesNoOrigin(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all := newPeers(t, 3)
		production, closeAll := all.openAllWithoutOrigin()
		closeAll()
		all[2].openWithoutOrigin(false) // it was closed last, so it is still in the in-sync set
		for _, p := range all[:2] {
			p.wipe()
			p.openWired(false)
		}
		all[0].has(production...)
	})
}
