package etcdlease_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/etcdtest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/replication/etcdlease"
)

// history checks the terms of all nodes. They share a clock.
type history struct {
	t *testing.T

	mu    sync.Mutex
	epoch int64                  // of the newest term; guarded by mu
	began time.Time              // the newest term; guarded by mu
	until time.Time              // the newest term ends; guarded by mu
	sets  [][]replication.Member // each of them may be the in-sync set; guarded by mu
	terms int                    // guarded by mu
}

// begin records that a node has become the leader of a cluster that was in a state, unless the term is over already.
func (h *history) begin(c *replication.Cluster, t replication.Term) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := time.Now()
	if !now.Before(t.Until) {
		return // the answer was late, and another node may be the leader
	}
	if now.Before(h.until) {
		h.t.Errorf("epoch %d begins %v before epoch %d ends", t.Epoch, h.until.Sub(now), h.epoch)
	}
	if t.Epoch <= h.epoch {
		h.t.Errorf("epoch %d follows %d", t.Epoch, h.epoch)
	}
	if h.sets != nil && !slices.ContainsFunc(h.sets, func(s []replication.Member) bool { return slices.Equal(s, c.InSync) }) {
		h.t.Errorf("epoch %d begins with the in-sync set %v, want one of %v", t.Epoch, c.InSync, h.sets)
	}
	h.epoch, h.began, h.until, h.sets = t.Epoch, now, t.Until, [][]replication.Member{c.InSync}
	h.terms++
}

// extend records that a leader may lead until a time.
func (h *history) extend(epoch int64, until time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if epoch == h.epoch {
		h.until = until
	} else if until.After(h.began) {
		h.t.Errorf("epoch %d was extended beyond the begin of epoch %d", epoch, h.epoch)
	}
}

// change records a change of the in-sync set before it is requested, and again when it is confirmed.
func (h *history) change(epoch int64, set []replication.Member, confirmed bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case epoch != h.epoch:
	case confirmed:
		h.sets = [][]replication.Member{set}
	default:
		h.sets = append(h.sets, set)
	}
}

// TestTermsDoNotOverlap runs three nodes that compete for the lease, while their connections and etcd fail.
func TestTermsDoNotOverlap(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	random := storetest.Chance(t)
	s := etcdtest.Start(t)
	h := &history{t: t}
	ctx, cancel := context.WithCancel(context.Background())
	var nodes sync.WaitGroup
	defer nodes.Wait()
	defer cancel()
	var networks []*network
	all := []replication.Member{member("a"), member("b"), member("c")}
	for _, m := range all {
		n := newNetwork(t, s.Address, nil)
		networks = append(networks, n)
		l, err := etcdlease.Open(etcdlease.Options{Endpoints: []string{n.address}, Cluster: "test", TTL: 2 * time.Second})
		must(t, err)
		t.Cleanup(func() { l.Close() })
		random := rand.New(rand.NewPCG(random.Uint64(), 0))
		nodes.Go(func() { compete(ctx, l, m, all, random, h) })
	}
	for range storetest.Rounds(20) {
		n := networks[random.IntN(len(networks))]
		switch random.IntN(8) {
		case 0:
			s.Pause()
			time.Sleep(time.Duration(random.IntN(3000)) * time.Millisecond)
			s.Resume()
		case 1:
			s.Restart()
		case 2:
			n.killConnections()
		case 3:
			n.closeConnections()
		case 4, 5:
			n.block(random.IntN(2) == 0, random.IntN(2) == 0)
		default:
			n.block(false, false)
		}
		time.Sleep(time.Duration(random.IntN(700)) * time.Millisecond)
	}
	for _, n := range networks {
		n.block(false, false)
	}
	h.mu.Lock()
	terms := h.terms
	h.mu.Unlock()
	t.Log(terms, "terms under faults")
	waitfor.AtLeast(t, "terms, with one after the faults", terms+1, func() int {
		h.mu.Lock()
		defer h.mu.Unlock()
		return h.terms
	})
}

// compete leads whenever the node can.
func compete(ctx context.Context, l *etcdlease.Lease, m replication.Member, all []replication.Member, random *rand.Rand, h *history) {
	for seen := int64(0); ctx.Err() == nil; {
		c, err := l.Watch(ctx, seen)
		if err != nil {
			seen = 0
			continue
		}
		seen = c.Revision
		fresh := len(c.InSync) == 0
		t, err := l.Acquire(ctx, replication.Candidate{Member: m, Revision: seen, Replace: fresh})
		if errors.Is(err, replication.ErrLeaseTaken) || errors.Is(err, replication.ErrNotInSync) {
			continue
		} else if err != nil {
			seen = 0 // this node may be the leader
			continue
		}
		if fresh {
			c.InSync = []replication.Member{m}
		}
		h.begin(&c, t)
		seen = 0
		for time.Now().Before(t.Until) && ctx.Err() == nil {
			limited, cancel := context.WithDeadline(ctx, t.Until)
			switch random.IntN(12) {
			case 0: // the node stops before it releases the lease
				h.extend(t.Epoch, time.Now())
				_ = l.Release(limited, t)
				t.Until = time.Time{}
			case 1: // a pause
				time.Sleep(time.Duration(random.IntN(3000)) * time.Millisecond)
			case 2, 3, 4:
				set := slices.DeleteFunc(slices.Clone(all), func(n replication.Member) bool { return n != m && random.IntN(3) == 0 })
				h.change(t.Epoch, set, false)
				if l.SetInSync(limited, t, set) == nil {
					h.change(t.Epoch, set, true)
				}
			default:
				renewed, err := l.Renew(limited, t)
				if err == nil {
					h.extend(t.Epoch, renewed.Until)
					t = renewed
				} else if errors.Is(err, replication.ErrLeaseLost) {
					t.Until = time.Time{}
				}
				time.Sleep(time.Duration(random.IntN(300)) * time.Millisecond)
			}
			cancel()
		}
	}
}
