package replication_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/replication"
)

// optionalReplicas is the class of writes that continue without slaves, such as the leases of a work queue.
var optionalReplicas = work.Class{ReplicasOptional: true}

// submitAs writes a message, and returns its wait.
func (m *machine) submitAs(class work.Class) (wait func(context.Context, work.Class) error) {
	t, replica := m.g.t, parts.Of(m.store)
	t.Helper()
	_, wait, err := replica.Submit(t.Context(), class, replica.Term(), anyMessage())
	must(t, err)
	return wait
}

// In a later term, the offsets of an append may belong to other records.
func TestSubmitFailsInAnotherTerm(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1})
		master := g.members[0]
		replica := parts.Of(master.store)
		term, wait := replica.Term(), master.submitAs(work.Class{})
		must(t, g.members[1].promote(false))
		g.converge(g.members...)
		must(t, master.promote(false))
		g.confirm(1)
		if err := wait(t.Context(), work.Class{}); !errors.Is(err, warmlog.ErrRole) {
			t.Errorf("the wait: %v", err)
		}
		_, _, err := replica.Submit(t.Context(), work.Class{}, term, anyMessage())
		if !errors.Is(err, warmlog.ErrRole) {
			t.Errorf("the write: %v", err)
		}
	})
}

func TestOptionalWriteWaitsOnlyForSlavesThatKeepUp(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1})
		master, slave := g.members[0], g.members[1]
		write := func(when string, atLeast, atMost time.Duration) {
			t.Helper()
			began := time.Now()
			must(t, master.submitAs(optionalReplicas)(t.Context(), optionalReplicas))
			if took := time.Since(began); took < atLeast || took > atMost {
				t.Errorf("%s: the write takes %v, want %v to %v", when, took, atLeast, atMost)
			}
		}
		write("with a slave", 2*latency, moment)
		slave.setPath(master, memnet.Fault{Cut: memnet.Silent})
		write("with a silent slave", time.Second, time.Second+moment)
		write("after a wait in vain", 0, 0)
		slave.connect()
		time.Sleep(moment)
		write("with a slave that has caught up", 2*latency, moment)
		slave.kill()
		time.Sleep(moment)
		write("without a slave", 0, 0)
	})
}

func TestCallerThatDependsOnAnOptionalWriteNeedsSlaves(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1})
		master, slave := g.members[0], g.members[1]
		slave.hang()
		wait := master.submitAs(optionalReplicas)
		if err := wait(t.Context(), work.Class{}); !errors.Is(err, replication.ErrNotHeld) {
			t.Errorf("with a silent slave: %v", err)
		}
		time.Sleep(defaultDeadAfter)
		if err := wait(t.Context(), work.Class{}); !errors.Is(err, replication.ErrTooFew) {
			t.Errorf("without a slave: %v", err)
		}
	})
}

// Another node may lead, and give the same messages to other workers.
func TestOptionalWriteFailsAfterTheLease(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, ttl: defaultTTL, acks: 1})
		leader, follower := g.members[0], g.members[1]
		g.leases.Stop()
		follower.hang()
		wait := leader.submitAs(optionalReplicas)
		time.Sleep(defaultTTL)
		if err := wait(t.Context(), optionalReplicas); !errors.Is(err, replication.ErrLeaseLost) {
			t.Errorf("the wait: %v", err)
		}
		refusesAppends(t, leader.store, replication.ErrLeaseLost)
	})
}

func TestOptionalWriteIsSyncedAtAFlushedMaster(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1, durability: warmlog.Flushed})
		master := g.members[0]
		g.members[1].kill()
		time.Sleep(moment)
		master.stallSyncs()
		wait := master.submitAs(optionalReplicas)
		time.Sleep(moment) // the store begins the sync
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := wait(ctx, optionalReplicas); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the wait during a sync: %v", err)
		}
	})
}
