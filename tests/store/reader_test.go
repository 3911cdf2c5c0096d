package store_test

import (
	"context"
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// Each method of a read-only store finds new messages of the writer, without a pull before.
func TestAReaderFollowsItsWriter(t *testing.T) {
	ctx := context.Background()
	dir := t.TempDir()
	s := storetest.Create(t, dir, warmlog.Options{})
	next := storetest.Append(t, s, "orders", 0, 0, 10)
	must(t, s.Checkpoint(ctx))
	count := func(messages func(func(*message.View, error) bool)) (n int64) {
		for _, err := range messages {
			must(t, err)
			n++
		}
		return n
	}
	end := func() int64 { return parts.Of(s).Ends().Written }
	for name, ask := range map[string]func(*warmlog.Store) (got, want int64){
		"Ends":  func(r *warmlog.Store) (int64, int64) { return parts.Of(r).Ends().Written, end() },
		"Stats": func(r *warmlog.Store) (int64, int64) { return r.Stats().Dispatched, end() },
		"Records": func(r *warmlog.Store) (int64, int64) {
			return count(r.Records(ctx, 0)), next + int64(len(s.Queues())) - 1 // the queue of the case Queues has one message
		},
		"Messages": func(r *warmlog.Store) (int64, int64) {
			return count(r.Messages(ctx, "orders", 0, 0)), next
		},
		"QueueEnd": func(r *warmlog.Store) (int64, int64) {
			n, err := r.QueueEnd(ctx, "orders", 0)
			must(t, err)
			return n, next
		},
		"Queues": func(r *warmlog.Store) (int64, int64) {
			storetest.Append(t, s, "new", 0, 0, 1)
			return int64(len(r.Queues())), 2
		},
		"Get": func(r *warmlog.Store) (int64, int64) {
			var b getmessage.Batch
			defer b.Release()
			must(t, r.Get(ctx, &getmessage.Request{Topic: "orders", Offset: next - 1}, &b))
			return b.MaxOffset, next
		},
		"Await": func(r *warmlog.Store) (int64, int64) {
			storetest.AwaitEnds(t, r, "the new messages", func(e commitlog.Ends) bool { return e.Written >= end() })
			return 0, 0
		},
	} {
		r := storetest.Open(t, dir, warmlog.Options{})
		next = storetest.Append(t, s, "orders", 0, next, 10)
		if got, want := ask(r); got != want {
			t.Errorf("%s: %d, want %d", name, got, want)
		}
		must(t, r.Close())
	}
}

// An open read-only store notices the deletion of a topic, although no message follows it.
func TestAReaderFollowsADeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := context.Background()
		s := storetest.Create(t, t.TempDir(), warmlog.Options{})
		storetest.Append(t, s, "orders", 0, 0, 10)
		r := storetest.Open(t, s.Dir(), warmlog.Options{})
		storetest.Whole(t, r, "orders", 0, 10)
		must(t, s.DeleteTopic(ctx, "orders"))
		time.Sleep(time.Second) // the reader checks the tombstones at this interval
		if end, err := r.QueueEnd(ctx, "orders", 0); end != 0 || err != nil && !errors.Is(err, warmlog.ErrUnknownQueue) {
			t.Errorf("the deleted queue ends at %d: %v", end, err)
		}
		storetest.Append(t, s, "orders", 0, 0, 3)
		storetest.Whole(t, r, "orders", 0, 3)
	})
}

// A killed writer replaces the end of a Flushed log when it recovers, and a follower replaces it when it
// truncates. An open read-only store continues in the new files.
func TestAReaderFollowsALogWhoseFilesWereReplaced(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	slave, master := replicaOptions(warmlog.Flushed, getmessage.Slave), replicaOptions(warmlog.Flushed, getmessage.Master)
	for _, n := range []int{20, 300} { // in one segment, and in several
		leader := storetest.Create(t, t.TempDir(), master)
		next := storetest.Append(t, leader, "orders", 0, 0, n)
		s := storetest.Create(t, t.TempDir(), slave)
		replicate(t, s, leader, parts.Of(leader).Ends().Written)
		must(t, s.Checkpoint(ctx))
		r := storetest.Open(t, s.Dir(), warmlog.Options{})
		storetest.Whole(t, r, "orders", 0, next)

		// Another leader continues from the middle.
		next /= 2
		for v, err := range leader.Messages(ctx, "orders", 0, next) {
			must(t, err)
			must(t, parts.Of(s).Truncate(ctx, v.PhysicalOffset()))
			break
		}
		must(t, s.SetRole(ctx, getmessage.Master))
		next = storetest.Append(t, s, "orders", 0, next, 3)
		storetest.AwaitEnds(t, r, "the end of the writer", func(e commitlog.Ends) bool {
			return e.Written == parts.Of(s).Ends().Written
		})
		storetest.Whole(t, r, "orders", 0, next)

		// A copy of the files is what a killed process leaves.
		dir := s.Dir()
		away := storetest.CopyRunning(t, dir)
		must(t, s.Close())
		must(t, os.RemoveAll(dir))
		must(t, os.Rename(away, dir))
		s = storetest.Create(t, dir, master)
		next = storetest.Append(t, s, "orders", 0, next, 5)
		storetest.AwaitEnds(t, r, "the end of the writer", func(e commitlog.Ends) bool {
			return e.Written == parts.Of(s).Ends().Written
		})
		storetest.Whole(t, r, "orders", 0, next)
	}
}
