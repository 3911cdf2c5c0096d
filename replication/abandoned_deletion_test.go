package replication_test

import (
	"context"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/memlease"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/replication"
)

const replies = "replies"

// unconfirmed runs a write that may wait for a slave in vain.
func unconfirmed(write func(ctx context.Context) error) {
	ctx, cancel := context.WithTimeout(context.Background(), moment)
	defer cancel()
	_ = write(ctx) // the callers check its effect
}

// deleteAlone deletes the replies at a master that no slave hears, after it has appended some.
func (m *machine) deleteAlone(appended int) {
	t := m.g.t
	t.Helper()
	m.cut(m.g.except(m)...)
	for range appended {
		unconfirmed(func(ctx context.Context) error {
			_, err := m.store.Append(ctx, storetest.Message(replies, 0, 99, 10))
			return err
		})
	}
	unconfirmed(func(ctx context.Context) error { return m.store.DeleteTopic(ctx, replies) })
	if list := m.store.Deletions(); len(list) == 0 || list[len(list)-1].Position != m.node.Status().Written {
		t.Fatalf("the deletions are %v", list)
	}
}

// replaceMaster makes a member the master in place of one that is down.
func (m *machine) replaceMaster(former *machine) {
	m.g.t.Helper()
	if m.g.ttl == 0 {
		must(m.g.t, m.promote(true))
	}
	m.g.converge(m.g.except(former)...)
	former.connect() // only now, because the network still has its last frames
}

// wantReplies checks that the members have the deletions of their master, and the same bounds of the replies.
func (g *group) wantReplies(first, end int64) {
	g.t.Helper()
	master := g.converge(g.members...)
	time.Sleep(moment)
	for _, m := range g.members {
		wantDeletionsOf(master, m)
		if low, high, err := m.store.QueueBounds(g.t.Context(), replies, 0); low != first || high != end {
			g.t.Fatalf("%s has the replies %d to %d (%v), want %d to %d", m.name, low, high, err, first, end)
		}
	}
}

func TestFormerMasterTakesAnAbandonedDeletionBack(t *testing.T) {
	for mode, ttl := range bothModes {
		for _, c := range []struct {
			name             string
			deletedBefore    bool
			abandoned, later int // messages of the former and the new master
			restarts         bool
		}{
			{name: "at the end of both logs", restarts: true},
			{name: "after abandoned messages", abandoned: 2, later: 2, restarts: true},
			{name: "without a restart", abandoned: 1, later: 2},
			{name: "after an earlier deletion", deletedBefore: true, later: 2, restarts: true},
		} {
			t.Run(mode+", "+c.name, inBubble(func(t *testing.T) {
				g := startGroup(t, groupOptions{size: 2, ttl: ttl})
				a, b := g.members[0], g.members[1]
				if c.deletedBefore {
					storetest.Append(t, a.store, replies, 0, 0, 9)
					must(t, a.store.DeleteTopic(t.Context(), replies))
				}
				storetest.Append(t, a.store, replies, 0, 0, 5)
				g.converge(a, b)
				a.deleteAlone(c.abandoned)
				if a.hang(); c.restarts {
					a.kill()
				}
				b.replaceMaster(a)
				end := int64(5 + c.later)
				storetest.Append(t, b.store, replies, 0, 5, c.later)
				if c.restarts {
					a.start()
				}
				g.wantReplies(0, end)
				a.kill()
				a.start()
				g.wantReplies(0, end)

				if ttl > 0 {
					must(t, b.node.HandOver(t.Context()))
				} else {
					must(t, a.promote(false))
				}
				g.converge(a, b)
				storetest.Append(t, a.store, replies, 0, end, 1)
				g.wantReplies(0, end+1)
				storetest.Whole(t, a.store, replies, 0, end+1)
			}))
		}
	}
}

func TestFormerMasterThatCopiesALaterEpochLeadsWithoutItsDeletion(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2})
		a, b := g.members[0], g.members[1]
		storetest.Append(t, a.store, replies, 0, 0, 5)
		g.converge(a, b)
		a.deleteAlone(0)
		must(t, a.node.Follow(t.Context(), replication.At(unreachable)))
		b.replaceMaster(a)
		storetest.Append(t, b.store, replies, 0, 5, 2)
		must(t, a.promote(true))
		g.wantReplies(0, 7)
	})
}

// The new master has none of the deleted messages, and no tombstone from their time.
func TestAbandonedDeletionOfExpiredMessagesIsTakenBack(t *testing.T) {
	for _, c := range []struct {
		name                    string
		keepsLog, deletedBefore bool
		first, end              int64 // at the former master
	}{
		{name: "the numbering returns", first: 5, end: 5},
		{name: "a longer log shows them again", keepsLog: true, end: 5},
		{name: "an earlier deletion stays", keepsLog: true, deletedBefore: true},
	} {
		t.Run(c.name, inBubble(func(t *testing.T) {
			g := startGroup(t, groupOptions{size: 2})
			a, b := g.members[0], g.members[1]
			storetest.Append(t, a.store, replies, 0, 0, 5)
			if c.deletedBefore {
				must(t, a.store.DeleteTopic(t.Context(), replies))
			}
			size := a.store.SegmentSize()
			for a.node.Status().Written < size {
				_, err := a.store.Append(t.Context(), storetest.Message("padding", 0, 0, int(size/3)))
				must(t, err)
			}
			g.converge(a, b)
			g.ledger.forget(0)
			for _, m := range g.members {
				if m == b || !c.keepsLog {
					must(t, m.store.SetRetention(warmlog.Retention{MaxBytes: 1}))
					g.await("a log that begins later", func() bool { return parts.Of(m.store).Ends().Min == size })
				}
			}
			a.deleteAlone(1)
			a.kill()
			b.replaceMaster(a)
			a.start()
			g.converge(a, b)
			if low, high, err := a.store.QueueBounds(t.Context(), replies, 0); low != c.first || high != c.end {
				t.Errorf("the replies %d to %d (%v), want %d to %d", low, high, err, c.first, c.end)
			}
		}))
	}
}

func TestSlavesGetADeletionInAdvanceAtTheEndOfTheNewMaster(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 3, ttl: defaultTTL})
		a, b, c := g.members[0], g.members[1], g.members[2]
		storetest.Append(t, a.store, replies, 0, 0, 5)
		g.converge(g.members...)
		a.cut(c) // the next master accepts messages only after c has copied this one
		unconfirmed(func(ctx context.Context) error {
			_, err := a.store.Append(ctx, storetest.Message("padding", 0, 0, 10))
			return err
		})
		c.setLeaseFault(memlease.Fault{Late: time.Hour})
		inAdvance := []warmlog.Deletion{{Topic: replies, Position: a.node.Status().Written + 10_000}}
		a.kill()
		must(t, parts.Of(b.store).ApplyDeletions(inAdvance))
		storetest.Append(t, g.converge(b, c).store, replies, 0, 0, 2)
		a.connect()
		a.start()
		g.wantReplies(0, 2)
	})
}

func TestDeletionOfAnUnconfirmedMessageOutlastsARestart(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1})
		a, b := g.members[0], g.members[1]
		storetest.Append(t, a.store, replies, 0, 0, 5)
		a.deleteAlone(1)
		a.stop()
		a.connect()
		a.start()
		g.converge(a, b)
		storetest.Append(t, a.store, replies, 0, 0, 2)
		g.wantReplies(0, 2)
	})
}
