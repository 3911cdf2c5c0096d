package memlease_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog/internal/testing/memlease"
	"github.com/warmlog/warmlog/replication"
)

const ttl = 10 * time.Second

// withLeader runs a test in a bubble, in which a leads alone.
func withLeader(t *testing.T, test func(t *testing.T, s *memlease.Server, a, b *node, term replication.Term)) {
	synctest.Test(t, func(t *testing.T) {
		s := memlease.NewServer()
		a, b := newNode(t, "a", s.Client(ttl)), newNode(t, "b", s.Client(ttl))
		test(t, s, a, b, a.lead())
	})
}

func (n *node) setFault(f memlease.Fault) { n.Lease.(*memlease.Client).SetFault(f) }

func (n *node) failsToSet(term replication.Term, nodes ...*node) {
	n.t.Helper()
	if n.SetInSync(n.t.Context(), term, members(nodes...)) == nil {
		n.t.Fatal("SetInSync succeeds")
	}
}

func TestUnreachableLeaderLosesItsTerm(t *testing.T) {
	withLeader(t, func(_ *testing.T, _ *memlease.Server, a, b *node, term replication.Term) {
		a.setFault(memlease.Fault{Unreachable: true})
		a.failsToSet(term, a, b) // after a TTL
		time.Sleep(time.Second)
		b.sees(1, nil, a)
		a.setFault(memlease.Fault{Delay: time.Second})
		a.hasLost(term)
	})
}

func TestRequestWithLostAnswerTakesEffect(t *testing.T) {
	withLeader(t, func(_ *testing.T, _ *memlease.Server, a, b *node, term replication.Term) {
		a.setFault(memlease.Fault{LoseAnswers: true})
		a.failsToSet(term, a, b)
		b.sees(1, a, a, b)
	})
}

func TestLateRequestTakesEffectUnlessOvertaken(t *testing.T) {
	withLeader(t, func(t *testing.T, _ *memlease.Server, a, b *node, term replication.Term) {
		a.setFault(memlease.Fault{Late: time.Second})
		a.failsToSet(term, a, b)
		b.sees(1, a, a)
		time.Sleep(2 * time.Second)
		b.sees(1, a, a, b)

		a.failsToSet(term, a)
		a.setFault(memlease.Fault{})
		want(t, "SetInSync", a.SetInSync(t.Context(), term, members(a, b)), nil)
		time.Sleep(2 * time.Second)
		b.sees(1, a, a, b)
	})
}

func TestBackupBringsBackItsLeaderForOneTTL(t *testing.T) {
	withLeader(t, func(t *testing.T, s *memlease.Server, a, b *node, term replication.Term) {
		backup := s.Backup()
		want(t, "Release", a.Release(t.Context(), term), nil)
		later := b.lead()
		time.Sleep(ttl / 2)
		s.Restore(backup)
		b.hasLost(later)
		time.Sleep(ttl)
		b.sees(1, a, a)
		time.Sleep(time.Second)
		b.sees(1, nil, a)
	})
}
