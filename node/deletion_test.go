package node_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
)

func TestRunningConsumerIsMovedAfterADeletion(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t)
		batches := map[*member]*getmessage.Batch{master: {}, slave: {}}
		pull := func(m *member, offset int64) node.PullResult {
			result, err := m.Pull(t.Context(), node.PullRequest{Topic: topic, Offset: offset}, batches[m])
			storetest.Must(t, err)
			batches[m].Release()
			return result
		}
		fill := func(count int) {
			master.fill("message", count)
			for m := range batches {
				waitfor.Equal(t, "the end of the queue", int64(count), func() int64 {
					end, _ := m.Store().QueueEnd(t.Context(), topic, 0) // 0 while it is unknown
					return end
				})
			}
		}
		fill(5)
		for m := range batches {
			if result := pull(m, 0); result.NextOffset != 5 {
				t.Fatalf("before the deletion: %+v", result)
			}
		}
		storetest.Must(t, master.DeleteTopic(t.Context(), topic))
		fill(7)
		for m := range batches {
			if result := pull(m, 5); !result.Moved || result.NextOffset != 0 {
				t.Errorf("after the deletion: %+v", result)
			}
			if result := pull(m, 0); result.Moved || result.NextOffset != 7 {
				t.Errorf("in the new queue: %+v", result)
			}
		}
	})
}

// countsDeletions counts the calls of Events.Deleted at a node.
func countsDeletions(count *atomic.Int64) setting {
	return func(m *member) { m.options.Store.Events.Deleted = func(warmlog.Deletion) { count.Add(1) } }
}

func TestDeletionNeedsItsSlaves(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openUnchanged(t, synchronous)
		b.close()
		waitfor.True(t, "the loss of the slave", func() bool { return !a.Status().Replication.Accepts })
		_, before := a.Store().Bounds()
		if err := a.DeleteTopic(t.Context(), topic); !errors.Is(err, replication.ErrTooFew) {
			t.Errorf("DeleteTopic returns %v", err)
		}
		if written := a.Status().Replication.Written; written != before {
			t.Errorf("the log has grown from %d to %d", before, written)
		}
		b.open().follows(a)
		agree(unchanged, a, b)
	})
}

func TestUnconfirmedDeletionTakesEffectWithItsConfirmation(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		var events atomic.Int64
		a, b := openUnchanged(t, synchronous, countsDeletions(&events))
		a.machine.SetFault(b.machine, memnet.Fault{Delay: time.Second})
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if err := a.DeleteTopic(ctx, topic); !errors.Is(err, replication.ErrNotHeld) {
			t.Fatalf("DeleteTopic returns %v", err)
		}
		if got := a.answers(); got.end != unchanged.end || got.offset != unchanged.offset || events.Load() > 0 {
			t.Errorf("before the confirmation, the master answers %+v after %d events", got, events.Load())
		}
		if at, err := a.Append(t.Context(), &message.Message{Topic: topic}); err != nil || at.QueueOffset != 0 {
			t.Errorf("the next message gets the offset %d: %v", at.QueueOffset, err)
		}
		agree(queueState{end: 1, offset: none}, a, b)
		if events.Load() != 2 {
			t.Errorf("two nodes have reported %d deletions", events.Load())
		}
	})
}

func TestDeletionsOfManyCallersReachAllNodes(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		const callers, rounds = 64, 3
		var events atomic.Int64
		a, b := openPair(t, synchronous, countsDeletions(&events))
		var running sync.WaitGroup
		for caller := range callers {
			running.Go(func() {
				for round := range rounds + 1 {
					name := fmt.Sprint("replies-", caller)
					at, err := a.Append(t.Context(), storetest.Message(name, 0, 0, 10))
					if err == nil && round < rounds {
						err = a.Commit(name, fmt.Sprint(group, round), 0, 1)
						err = errors.Join(err, a.DeleteTopic(t.Context(), name))
					}
					if err != nil || at.QueueOffset != 0 {
						t.Errorf("%s continues at %d: %v", name, at.QueueOffset, err)
					}
				}
			})
		}
		running.Wait()
		b.follows(a)
		waitfor.Equal(t, "the events", 2*callers*rounds, events.Load)
		for caller := range callers {
			for _, m := range []*member{a, b} {
				name := fmt.Sprint("replies-", caller)
				storetest.Whole(t, m.Store(), name, 0, 1)
				offset, found, err := m.Offset(t.Context(), name, fmt.Sprint(group, rounds-1), 0)
				if found || err != nil {
					t.Errorf("%s has the offset %d in %s: %v", m.self().Name, offset, name, err)
				}
			}
		}
	})
}

func TestReadOnlyStoreFollowsADeletionAndItsLoss(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openUnchanged(t)
		reader := storetest.Open(t, a.dir, warmlog.Options{})
		end := func() int64 {
			end, _ := reader.QueueEnd(t.Context(), topic, 0) // the writer can be in the middle of its truncation
			return end
		}
		b.close()
		storetest.Must(t, a.DeleteTopic(t.Context(), topic))
		a.put(0, "abandoned", 2)
		waitfor.Equal(t, "the end of the new queue", 2, end)
		a.close()
		storetest.Must(t, b.open().Promote(t.Context(), true))
		a.rejoin(b)
		waitfor.Equal(t, "the end of the restored queue", unchanged.end, end)
	})
}

// The slave cannot reach the record while the unread messages of the topic fill its disk.
func TestDeletionFreesAFullSlaveThatKeepsUnreadMessages(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := newPair(t, smallSegments)
		b.dir = filepath.Join(disktest.Tmpfs.New(t, 4), "store")
		b.options.Store.Retention = warmlog.Retention{DeleteAbove: 70, KeepUnread: true}
		b.open().follows(a.open())
		a.pad(1 << 10) // keeps the oldest segment of the master, so that the slave does not start over
		a.fill("unread", 1)
		a.commit(0)
		b.hasOffset(0)
		a.fill("unread", 6000)
		waitfor.True(t, "the full slave", func() bool {
			kept := storetest.Condition(b.Store(), warmlog.KeptUnread, layout.Store(b.dir).CommitLog())
			return kept != nil && parts.Of(b.Store()).Writable() != nil
		})
		storetest.Must(t, a.DeleteTopic(t.Context(), topic))
		b.follows(a)
		agree(queueState{offset: none}, a, b)
	})
}
