package node_test

import (
	"slices"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/node/router"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/node"
)

// keepSegments deletes all but about so many segments, and returns the offset of the first message that stays.
func (m *member) keepSegments(n int64) int64 {
	m.t.Helper()
	store, ctx := m.Store(), m.t.Context()
	storetest.Must(m.t, store.Dispatch(ctx))
	storetest.Must(m.t, store.SetRetention(warmlog.Retention{MaxBytes: n * smallSegment, Interval: time.Hour}))
	_, err := store.Retain(ctx)
	storetest.Must(m.t, err)
	first, _, err := store.QueueBounds(ctx, topic, 0)
	if err != nil || first == 0 {
		m.t.Fatalf("the queue begins at %d: %v", first, err)
	}
	return first
}

// knowsStartOf waits until m has learned where the log of another node begins.
func (m *member) knowsStartOf(other *member) {
	m.t.Helper()
	known, id := router.Find(m.Store()).Known, router.ID(other.self().Name)
	waitfor.Equal(m.t, "the start of a log", other.Store().Stats().Min, func() int64 { return known()[id].Start })
}

func TestConsumerReadsFromTheNodeWhoseLogBeginsFirst(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master := newMember(t, "a", smallSegments, manualRetention).open()
		shorter := master.newSlave("b", smallSegments, manualRetention).open()
		longer := master.newSlave("c", smallSegments, manualRetention).open()
		master.fill("old", filled)
		shorter.follows(master)
		longer.follows(master)
		master.keepSegments(1)
		shorter.keepSegments(2)
		first := longer.keepSegments(4)
		master.knowsStartOf(shorter)
		master.knowsStartOf(longer)

		for _, nodes := range [][]*member{
			{master, shorter, longer}, {shorter, master, longer}, {longer, shorter, master},
		} {
			for _, offset := range []int64{0, first} {
				c := newConsumer(offset, nodes...)
				c.readTo(filled)
				c.hasReceived(first, filled)
			}
		}
		c := newConsumer(first, master, longer)
		c.readTo(filled)
		if want := []string{"a", "c", "a"}; !slices.Equal(c.visited, want) {
			t.Errorf("the consumer has visited %v, want %v", c.visited, want)
		}
		if p := longer.pull(1); !p.Moved || p.NextOffset != first || p.Lost != first-1 {
			t.Errorf("the slave answers %+v, and its queue begins at %d", p, first)
		}
	})
}

func TestNewGroupOfAPromotedLateSlaveBeginsAtTheFirstMessage(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		first, early := openPair(t, smallSegments, manualRetention)
		first.fill("old", filled)
		early.follows(first)
		first.keepSegments(1)
		late := first.newSlave("c", smallSegments, manualRetention).open()
		late.follows(first)
		late.knowsStartOf(first)
		storetest.Must(t, late.Promote(t.Context(), false))

		c := newConsumer(node.Committed, late, early, first) // the other nodes may not have connected yet
		c.readTo(filled)
		c.hasReceived(0, filled)
	})
}

func TestMasterMovesAConsumerOnceASlaveWithItsLimitsIsGone(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t, smallSegments, keeping(1)) // the slave has not applied them yet
		master.fill("old", filled)
		slave.follows(master)
		first := master.keepSegments(1)
		slave.close()
		waitfor.Equal(t, "connected slaves", 0, func() int { return len(master.Replication().Others(nil)) })
		waitfor.True(t, "the move", func() bool {
			p := master.pull(1)
			if p.Next != master.asNext(node.AtMaster) || p.Moved != (p.NextOffset == first) || p.Moved != (p.Lost > 0) {
				t.Fatalf("the master answers %+v", p)
			}
			return p.Moved
		})
	})
}
