package etcd

import (
	"bytes"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/etcdtest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
)

// steady is a lease that a busy machine does not disturb. A healthy node that is late stays in the in-sync set, so that
// it can take over when the test stops the leader.
type steady struct {
	replication.Lease
	view    replication.Lease // Watch of the node's own lease would change its revision
	stopped *atomic.Value     // the name of the node that is not healthy
}

func (l steady) SetInSync(ctx context.Context, t replication.Term, nodes []replication.Member) error {
	now, err := l.view.Watch(ctx, 0)
	if err != nil {
		return err
	}
	for _, old := range now.InSync {
		stays := slices.ContainsFunc(nodes, func(m replication.Member) bool { return m.Name == old.Name })
		if !stays && l.stopped.Load() != old.Name {
			return fmt.Errorf("%s is only late", old.Name)
		}
	}
	return l.Lease.SetInSync(context.WithoutCancel(ctx), t, nodes)
}

func (l steady) Release(ctx context.Context, t replication.Term) error {
	return l.Lease.Release(context.WithoutCancel(ctx), t)
}

// leaderOf waits until one of some nodes accepts messages.
func leaderOf(t *testing.T, running []*member) (leader *member) {
	t.Helper()
	waitfor.State(t, "a leader", func() (states []string, found bool) {
		for _, leader = range running {
			s := leader.Status()
			if s.Role == node.Master && s.Replication.State == "accepts messages" {
				return nil, true
			}
			states = append(states, s.Replication.State)
		}
		return states, false
	})
	return leader
}

// A new leader has all acknowledged messages. The old one follows it.
func TestElectedLeaderHasAcknowledgedMessages(t *testing.T) {
	t.Parallel()
	etcd := etcdtest.Start(t).Address
	view := openLease(t, etcd)
	var stopped atomic.Value
	start := func(m *member) { m.open(steady{openLease(t, etcd), view, &stopped}) }
	all := []*member{newMember(t, "a"), newMember(t, "b"), newMember(t, "c")}
	for i, m := range all {
		m.options.Replication.Init, m.options.Replication.DeadAfter = i == 0, time.Second
		start(m)
	}
	awaitInSync(t, view, len(all))
	leader := leaderOf(t, all)
	if leader != all[0] {
		t.Errorf("node %s leads instead of the one with Init", leader.options.Replication.Name)
	}
	const messages = 300
	for next := int64(0); next < messages; next += 100 {
		old := leader
		old.fill(next, next+50)
		stopped.Store(old.options.Replication.Name)
		must(t, old.Close())
		leader = leaderOf(t, slices.DeleteFunc(slices.Clone(all), func(m *member) bool { return m == old }))
		leader.fill(next+50, next+100)
		stopped.Store("")
		start(old)
		awaitInSync(t, view, len(all))
	}
	end := leader.Status().Replication.Written
	for _, m := range all {
		m.follows(leader)
		must(t, m.Store().Dispatch(t.Context()))
		storetest.Whole(t, m.Store(), topic, 0, messages)
		if !bytes.Equal(m.logBelow(end), leader.logBelow(end)) {
			t.Errorf("the log of %s differs from that of the leader", m.options.Replication.Name)
		}
	}
}

// logBelow returns the bytes of the segments up to a physical offset.
func (m *member) logBelow(end int64) (log []byte) {
	for base := int64(0); base < end; base += segmentSize {
		path := filepath.Join(m.dir, "commitlog", fmt.Sprintf("%020d", base))
		log = append(log, storetest.ReadAt(m.t, path, 0, int(min(segmentSize, end-base)))...)
	}
	return log
}
