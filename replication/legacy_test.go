package replication

import (
	"context"
	"errors"
	"math"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication/internal/core"
)

// Nodes of release 0.2 have no terms. The real ones run in tests/upgrade, which needs the history of the repository.

const (
	legacyAddress  = "127.0.0.1:1000"
	currentAddress = "127.0.0.1:2000"
)

// legacyPeer answers the hellos of other nodes like a node of release 0.2. It sends no log.
type legacyPeer struct {
	t       *testing.T
	network *memnet.Process
	greeter *Node // only for the handshake

	mu     sync.Mutex
	answer func(hello) (welcome, *refusal) // guarded by mu; nil: it closes each connection
	hellos []hello                         // guarded by mu
}

// withLegacyPeer runs a test in a bubble, with a peer and a master in epoch 2 that knows the peer as its replica.
func withLegacyPeer(t *testing.T, test func(t *testing.T, n *Node, p *legacyPeer)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New(time.Millisecond).Process(netip.MustParseAddr("127.0.0.1"))
		t.Cleanup(network.Kill) // else the peer can wait for the end of a connection while the clock stands still
		p := &legacyPeer{t: t, network: network, greeter: &Node{o: Options{}.WithNetwork(network)}}
		listener, err := network.Listen(legacyAddress)
		storetest.Must(t, err)
		defer listener.Close()
		go func() {
			for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
				go p.serve(conn)
			}
		}()

		o := Options{Listen: currentAddress, Replicas: []string{legacyAddress}, AcceptLoss: true}.WithNetwork(network)
		n := startNode(t, openEmpty(t), o)
		waitfor.Call(t, "the master", n.Ready)
		_, err = n.store.Append(t.Context(), storetest.Message("orders", 0, 0, 100))
		storetest.Must(t, errors.Join(err, n.SetAcks(t.Context(), 1)))
		time.Sleep(time.Second) // ends the requests of the first epoch
		test(t, n, p)
	})
}

func (p *legacyPeer) serve(conn net.Conn) {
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
	if h.Wants != wantsDocuments {
		return
	}
	for k := kindHello; err == nil && k != kindAck; {
		k, _, err = l.in.next()
	}
	_ = l.send(logFrame(w.End, w.End, nil)) // the peer has no documents, and a heartbeat ends the copy
}

// answers sets the answer to each hello, and gives the other node time to react.
func (p *legacyPeer) answers(answer func(hello) (welcome, *refusal)) {
	p.mu.Lock()
	p.answer, p.hellos = answer, nil
	p.mu.Unlock()
	time.Sleep(10 * time.Second)
}

// got reports whether a hello has arrived since the last call of answers.
func (p *legacyPeer) got(why purpose, what want) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.hellos, func(h hello) bool { return h.Purpose == why && h.Wants == what })
}

// call sends a hello to the node, and returns its welcome.
func (p *legacyPeer) call(h hello) (welcome, error) {
	conn, err := p.network.Dial(p.t.Context(), currentAddress)
	storetest.Must(p.t, err)
	defer conn.Close()
	l := newLink(conn, time.Minute)
	l.peer = newPeer(currentAddress, currentAddress, Warmlog)
	_, err = p.greeter.greet(l)
	storetest.Must(p.t, err)
	h.Version, h.Cluster, h.Name, h.Address = wireVersion, "default", "old", legacyAddress
	storetest.Must(p.t, l.sendJSON(kindHello, h))
	return l.expectWelcome()
}

// replace tells the node to follow the peer, which was promoted with some epochs.
func (p *legacyPeer) replace(es epochs, end int64) error {
	_, err := p.call(hello{Purpose: toReplace, Epochs: es, End: end})
	return err
}

func TestMasterWithTheNewerEpochWinsAgainstRelease02(t *testing.T) {
	for name, c := range map[string]struct {
		number int64 // of the peer's epoch
		stays  bool
	}{"the peer is older": {1, true}, "the peer is newer": {3, false}} {
		t.Run(name, func(t *testing.T) {
			withLegacyPeer(t, func(t *testing.T, n *Node, p *legacyPeer) {
				p.answers(func(h hello) (welcome, *refusal) {
					if h.Purpose == toReplace {
						return welcome{Name: "old"}, nil
					}
					last := core.Epoch{Number: c.number, ID: "x"}
					return welcome{}, &refusal{Reason: "it is the master", Master: &last}
				})
				told, follows := p.got(toReplace, wantsMissing), p.got(toFollow, wantsMissing)
				if n.IsMaster() != c.stays || told != c.stays || follows == c.stays {
					t.Errorf("it is the master: %v; it has told the peer to follow: %v; it follows: %v",
						n.IsMaster(), told, follows)
				}
			})
		})
	}
}

func TestPromotedNodeOfRelease02ReplacesNoNewerMaster(t *testing.T) {
	withLegacyPeer(t, func(t *testing.T, n *Node, p *legacyPeer) {
		es, end := n.state.get().Epochs, n.Status().Written
		if err := p.replace(es[:1], end); !errors.Is(err, ErrRefused) || !n.IsMaster() {
			t.Fatalf("a promotion in an earlier epoch: %v", err)
		}
		if err := p.replace(es, end); err != nil || n.IsMaster() {
			t.Fatalf("a promotion in the same epoch has not replaced the master: %v", err)
		}

		p.answers(func(hello) (welcome, *refusal) { // the promotion has failed
			return welcome{}, &refusal{Reason: "it is a slave", Epoch: new(es.Last())}
		})
		if !n.IsMaster() {
			t.Errorf("both nodes are slaves: %s", n.Status().State)
		}
	})
}

// The peer is a slave, and has more than this node.
func TestPromotionFencesAndCopiesFromRelease02(t *testing.T) {
	withLegacyPeer(t, func(t *testing.T, n *Node, p *legacyPeer) {
		es, end := n.state.get().Epochs, n.Status().Written
		storetest.Must(t, n.Follow(t.Context(), At("")))
		p.answers(func(hello) (welcome, *refusal) {
			return welcome{Name: "old", SegmentSize: 4096, Epochs: es, From: end, Shared: end, End: end + 100}, nil
		})
		if p.got(toReplace, wantsMissing) {
			t.Error("a slave has told the peer to follow")
		}
		storetest.Must(t, n.Promote(t.Context(), true))
		if told, copies := p.got(toReplace, wantsMissing), p.got(toComplete, wantsLog); !told || !copies {
			t.Errorf("it has told the peer to follow: %v; it has asked for its log: %v", told, copies)
		}
	})
}

// A starting master of release 0.2 becomes a slave if a replica names a later epoch in which it leads.
func TestOnlyASlaveSuppliesAStartingMasterOfRelease02(t *testing.T) {
	withLegacyPeer(t, func(t *testing.T, n *Node, p *legacyPeer) {
		es, end := n.state.get().Epochs, n.Status().Written
		refused := &refusal{}
		_, err := p.call(hello{Purpose: toComplete, Epochs: es})
		if !errors.As(err, &refused) || refused.Master == nil || *refused.Master != es.Last() {
			t.Errorf("the answer of the master: %v, with the epoch %v", err, refused.Master)
		}

		storetest.Must(t, n.Follow(t.Context(), At("")))
		if w, err := p.call(hello{Purpose: toComplete, Epochs: es}); err != nil || w.From != 0 || w.End != end {
			t.Errorf("an empty master gets the log from %d to %d of %d: %v", w.From, w.End, end, err)
		}
		later := append(slices.Clone(es[:1]), core.Epoch{Number: 9, Start: 10, ID: "x"})
		if w, err := p.call(hello{Purpose: toComplete, Epochs: later, End: 20}); err != nil || w.From != w.End {
			t.Errorf("a master with a later epoch gets the log from %d to %d: %v", w.From, w.End, err)
		} else if w.Same.From != 0 || w.Same.To != 10 {
			t.Errorf("it compares the log from %d to %d, want the part that both have", w.Same.From, w.Same.To)
		}
	})
}

// No node could replace the owner of such a term. The peer is a faulty node of this release.
func TestTermWithoutRoomForLaterOnesIsNotSaved(t *testing.T) {
	withLegacyPeer(t, func(t *testing.T, n *Node, p *legacyPeer) {
		want := n.state.get().Term
		report := &core.Report{Role: core.Leader, Term: core.Term{Number: math.MaxInt64, Owner: "old"}}
		if _, err := p.call(hello{Purpose: toComplete, Wants: wantsReport, Report: report}); err == nil {
			t.Error("the hello is answered")
		}
		p.answers(func(h hello) (welcome, *refusal) {
			if h.Purpose == toFollow {
				return welcome{}, &refusal{Reason: "it changes its role", Report: report}
			}
			return welcome{Name: "old", Report: report}, nil
		})
		storetest.Must(t, n.Follow(t.Context(), At(legacyAddress)))
		time.Sleep(time.Second)
		if got := n.state.get().Term; got != want || !p.got(toFollow, wantsMissing) {
			t.Errorf("the term is %+v, want %+v", got, want)
		}
	})
}

// The take-over has chosen this log, although the last records of the candidate have a later epoch.
func TestSlaveSuppliesACandidateWithALaterEpoch(t *testing.T) {
	withLegacyPeer(t, func(t *testing.T, n *Node, p *legacyPeer) {
		es, end := n.state.get().Epochs, n.Status().Written
		storetest.Must(t, n.Follow(t.Context(), At("")))
		later := append(slices.Clone(es[:1]), core.Epoch{Number: 9, Start: 10, ID: "x"})
		w, err := p.call(hello{Purpose: toComplete, Wants: wantsLog, Epochs: later, End: 20})
		if err != nil || w.From != 10 || w.End != end {
			t.Errorf("the candidate gets the log from %d to %d of %d: %v", w.From, w.End, end, err)
		}
	})
}

// The peer is a master with a later epoch, and does not give way. The operator has not forced the promotion.
func TestPromotionBesideANewerMasterOfRelease02Fails(t *testing.T) {
	withLegacyPeer(t, func(t *testing.T, n *Node, p *legacyPeer) {
		storetest.Must(t, n.Follow(t.Context(), At(legacyAddress)))
		p.answers(func(hello) (welcome, *refusal) {
			return welcome{}, &refusal{Reason: "it is the master", Master: &core.Epoch{Number: 3, ID: "x"}}
		})
		if err := n.Promote(t.Context(), false); err == nil || n.IsMaster() {
			t.Errorf("the promotion: %v", err)
		}
	})
}

// Only the node that has replaced this master can tell that its promotion has failed.
func TestRefusalOfAnotherSlaveOfRelease02RestoresNoMaster(t *testing.T) {
	withLegacyPeer(t, func(t *testing.T, n *Node, p *legacyPeer) {
		es := n.state.get().Epochs
		storetest.Must(t, p.replace(es, n.Status().Written))
		if report := n.legacySlave("127.0.0.1:3000", &refusal{Epoch: new(es.Last())}); report != nil {
			t.Errorf("the refusal counts as the report %+v", report)
		}
	})
}

// With Acks 1, this node or the peer has each message that the silent master has confirmed.
func TestSlaveOfRelease02VouchesForItsLogInAPromotion(t *testing.T) {
	withLegacyPeer(t, func(t *testing.T, n *Node, p *legacyPeer) {
		es, end := n.state.get().Epochs, n.Status().Written
		storetest.Must(t, n.Follow(t.Context(), At("127.0.0.1:3000")))
		p.answers(func(hello) (welcome, *refusal) {
			return welcome{Name: "old", SegmentSize: 4096, Epochs: es, From: end, Shared: end, End: end}, nil
		})
		if err := n.Promote(t.Context(), false); err != nil || !n.IsMaster() {
			t.Errorf("the promotion: %v", err)
		}
	})
}

// The peer leads in the last epoch of this node, until it is told to follow.
func TestPromotionReplacesItsMasterOfRelease02(t *testing.T) {
	withLegacyPeer(t, func(t *testing.T, n *Node, p *legacyPeer) {
		es, end := n.state.get().Epochs, n.Status().Written
		storetest.Must(t, n.Follow(t.Context(), At(legacyAddress)))
		var follows atomic.Bool
		p.answers(func(h hello) (welcome, *refusal) {
			if h.Purpose == toReplace {
				follows.Store(true)
			}
			if !follows.Load() {
				return welcome{}, &refusal{Reason: "it is the master", Master: new(es.Last())}
			}
			return welcome{Name: "old", SegmentSize: 4096, Epochs: es, From: end, Shared: end, End: end}, nil
		})
		if err := n.Promote(t.Context(), false); err != nil || !n.IsMaster() || !follows.Load() {
			t.Errorf("the promotion: %v; the peer follows: %v", err, follows.Load())
		}
	})
}

// silentLease never answers. A node calls no other method before Watch has returned a cluster.
type silentLease struct{ Lease }

func (silentLease) Watch(ctx context.Context, _ int64) (Cluster, error) {
	<-ctx.Done()
	return Cluster{}, ctx.Err()
}

// Only the lease grants the terms of its group.
func TestPromotedNodeOfRelease02FencesNoNodeWithALease(t *testing.T) {
	withLegacyPeer(t, func(t *testing.T, n *Node, p *legacyPeer) {
		storetest.Must(t, n.Close())
		n = startNode(t, n.store, Options{Listen: currentAddress, Lease: silentLease{}}.WithNetwork(p.network))
		before := n.state.get()
		if err := p.replace(before.Epochs, n.Status().Written); !errors.Is(err, ErrRefused) {
			t.Errorf("the answer to the promoted node: %v", err)
		}
		if got := n.state.get().Term; got != before.Term {
			t.Errorf("the term is %+v, want %+v", got, before.Term)
		}
	})
}
