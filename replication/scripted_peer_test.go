package replication

import (
	"errors"
	"math"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog/internal/testing/logtest"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication/internal/core"
)

const (
	peerAddress = "127.0.0.1:1000"
	nodeAddress = "127.0.0.1:2000"
)

// scriptedPeer answers the hellos of other nodes as a test says. It sends no log.
type scriptedPeer struct {
	t       *testing.T
	network *memnet.Process
	greeter *Node // only for the handshake

	mu     sync.Mutex
	answer func(hello) (welcome, *refusal) // guarded by mu; nil: it closes each connection
	hellos []hello                         // guarded by mu
	lines  strings.Builder                 // the log of the node; guarded by mu
	told   string                          // the reason of the last refusal that it has got; guarded by mu
}

// withScriptedPeer runs a test in a bubble, with a peer and a master in epoch 2 that knows the peer as its replica.
func withScriptedPeer(t *testing.T, test func(t *testing.T, n *Node, p *scriptedPeer)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New(time.Millisecond).Process(netip.MustParseAddr("127.0.0.1"))
		t.Cleanup(network.Kill) // else the peer can wait for the end of a connection while the clock stands still
		p := &scriptedPeer{t: t, network: network, greeter: &Node{o: Options{}.WithNetwork(network)}}
		listener, err := network.Listen(peerAddress)
		storetest.Must(t, err)
		defer listener.Close()
		go func() {
			for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
				go p.serve(conn)
			}
		}()

		o := Options{Listen: nodeAddress, Replicas: []string{peerAddress}, AcceptLoss: true}.WithNetwork(network)
		o.Acks = NoAcks
		o.Logger = logtest.To(p)
		n := startNode(t, openEmpty(t), o)
		waitfor.Call(t, "the master", n.Ready)
		_, err = n.store.Append(t.Context(), storetest.Message("orders", 0, 0, 100))
		storetest.Must(t, errors.Join(err, n.SetAcks(t.Context(), 1)))
		time.Sleep(time.Second) // ends the requests of the first epoch
		test(t, n, p)
	})
}

// Write takes a line of the node's log.
func (p *scriptedPeer) Write(line []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lines.Write(line)
}

func (p *scriptedPeer) serve(conn net.Conn) {
	defer conn.Close()
	l := newLink(conn, time.Minute)
	_, _ = l.r.Discard(len(greeting)) // authenticate fails, too
	if _, err := p.greeter.authenticate(l); err != nil {
		return
	}
	b, err := l.expect(kindHello)
	if err != nil {
		return
	}
	h, err := decode[hello](kindHello, b)
	p.mu.Lock()
	answer := p.answer
	p.hellos = append(p.hellos, h)
	p.mu.Unlock()
	if err != nil || answer == nil {
		return
	}
	w, refused := answer(h)
	if refused != nil {
		_ = l.sendJSON(kindRefuse, refused) // the node asks again
		return
	}
	_ = l.sendJSON(kindWelcome, w)
	for k := kindHello; err == nil && k != kindAck; {
		if k, b, err = l.in.next(); k == kindRefuse {
			r, _ := decode[refusal](k, b) // an empty reason fails the test
			p.mu.Lock()
			p.told = r.Reason
			p.mu.Unlock()
		}
	}
	if h.Wants == wantsDocuments {
		_ = l.send(logFrame(w.End, w.End, nil)) // the peer has no documents, and a heartbeat ends the copy
	}
}

// answers sets the answer to each hello, and gives the other node time to react.
func (p *scriptedPeer) answers(answer func(hello) (welcome, *refusal)) {
	p.mu.Lock()
	p.answer, p.hellos = answer, nil
	p.mu.Unlock()
	time.Sleep(10 * time.Second)
}

// count returns the number of some hellos since the last call of answers.
func (p *scriptedPeer) count(why purpose, what want) (n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, h := range p.hellos {
		if h.Purpose == why && h.Wants == what {
			n++
		}
	}
	return n
}

// asCurrent returns a copy of a report, which may be nil, as a node of this release would send it.
func asCurrent(r *core.Report) *core.Report {
	var current core.Report
	if r != nil {
		current = *r
	}
	current.Majority = core.Bound
	return &current
}

// call sends a hello of this release to the node, and returns its welcome.
func (p *scriptedPeer) call(h hello) (welcome, error) {
	h.versions, h.Report = spoken, asCurrent(h.Report)
	return p.callAsItIs(h)
}

func (p *scriptedPeer) callAsItIs(h hello) (welcome, error) {
	conn, err := p.network.Dial(p.t.Context(), nodeAddress)
	storetest.Must(p.t, err)
	defer conn.Close()
	l := newLink(conn, time.Minute)
	l.peer = newPeer(nodeAddress, nodeAddress, Warmlog)
	_, err = p.greeter.greet(l)
	storetest.Must(p.t, err)
	h.Cluster, h.Name, h.Address = "default", "peer", peerAddress
	storetest.Must(p.t, l.sendJSON(kindHello, h))
	return l.expectWelcome()
}

// No node could replace the owner of such a term. The peer is faulty.
func TestTermWithoutRoomForLaterOnesIsNotSaved(t *testing.T) {
	withScriptedPeer(t, func(t *testing.T, n *Node, p *scriptedPeer) {
		want := n.state.get().Term
		report := asCurrent(&core.Report{Role: core.Leader, Term: core.Term{Number: math.MaxInt64, Owner: "peer"}})
		if _, err := p.call(hello{Purpose: toComplete, Wants: wantsReport, Report: report}); err == nil {
			t.Error("the hello is answered")
		}
		p.answers(func(h hello) (welcome, *refusal) {
			if h.Purpose == toFollow {
				return welcome{}, &refusal{Reason: "it changes its role", Report: report}
			}
			return welcome{Name: "peer", Version: wireVersion, Report: report}, nil
		})
		storetest.Must(t, n.Follow(t.Context(), At(peerAddress)))
		time.Sleep(time.Second)
		if got := n.state.get().Term; got != want || p.count(toFollow, wantsNothing) == 0 {
			t.Errorf("the term is %+v, want %+v", got, want)
		}
	})
}

// The take-over has chosen this log, although the last records of the candidate have a later epoch.
func TestSlaveSuppliesACandidateWithALaterEpoch(t *testing.T) {
	withScriptedPeer(t, func(t *testing.T, n *Node, p *scriptedPeer) {
		es, end := n.state.get().Epochs, n.Status().Written
		storetest.Must(t, n.Follow(t.Context(), At("")))
		later := append(slices.Clone(es[:1]), core.Epoch{Number: 9, Start: 10, ID: "x"})
		w, err := p.call(hello{Purpose: toComplete, Wants: wantsLog, Epochs: later, End: 20})
		if err != nil || w.From != 10 || w.End != end {
			t.Errorf("the candidate gets the log from %d to %d of %d: %v", w.From, w.End, end, err)
		}
	})
}
