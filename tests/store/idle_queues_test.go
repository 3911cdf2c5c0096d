package store_test

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/checkpoint"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// idleQueues is the number of queues or tombstones beside those that a test changes. Their files have over 30 KiB.
const idleQueues = 200

var idleTopic, goneTopic = storetest.LongTopic("i"), storetest.LongTopic("g")

func idleOptions() warmlog.Options {
	return storetest.ManualRetention(warmlog.Options{SegmentSize: 64 << 10, NoIndex: true})
}

// minWritten returns the fewest bytes that one of three calls writes, each after a preparation. The store also writes
// in the background.
func minWritten(t *testing.T, prepare func(), f func() error) int64 {
	var all []int64
	for range 3 {
		prepare()
		all = append(all, storetest.Written(t, func() { must(t, f()) }))
	}
	return slices.Min(all)
}

func TestDeletionCostsNothingForEarlierTombstones(t *testing.T) {
	s := storetest.Create(t, t.TempDir(), idleOptions())
	storetest.AddTombstones(t, s, goneTopic, idleQueues)
	reader := storetest.Open(t, s.Dir(), warmlog.Options{ReadOnly: true})
	add := func() {
		storetest.Append(t, s, "reply", 0, 0, 1)
		reader.Bounds() // follows the writer
		storetest.Whole(t, reader, "reply", 0, 1)
	}
	remove := func() error { return s.DeleteTopic(t.Context(), "reply") }
	if n := minWritten(t, add, remove); n > 2<<10 {
		t.Errorf("the deletion of one queue writes %d bytes", n)
	}
	storetest.Append(t, s, "other", 0, 0, 1)
	storetest.Whole(t, reader, "other", 0, 1)
	if got, want := reader.Deletions(), s.Deletions(); !slices.Equal(got, want) {
		t.Errorf("the reader has %d tombstones, which differ from the %d of the writer", len(got), len(want))
	}
}

func TestCheckpointCostsNothingForIdleQueues(t *testing.T) {
	s := storetest.Create(t, t.TempDir(), idleOptions())
	storetest.AddQueues(t, s, idleTopic, idleQueues)
	must(t, s.Checkpoint(t.Context()))
	next := int64(0)
	add := func() {
		next = storetest.Append(t, s, "orders", 0, next, 1)
		must(t, s.Dispatch(t.Context()))
	}
	if n := minWritten(t, add, func() error { return s.Checkpoint(t.Context()) }); n > 8<<10 {
		t.Errorf("the checkpoint of one message writes %d bytes", n)
	}
}

// The first messages of the idle queues are in the deleted segment. A group has read them.
func TestDeletionOfASegmentReadsNoIdleQueue(t *testing.T) {
	o := idleOptions()
	s := storetest.Create(t, t.TempDir(), o)
	storetest.AddQueues(t, s, idleTopic, idleQueues)
	storetest.Append(t, s, "orders", 0, 0, 600)
	s, _ = again(t, s, s.Dir(), o, false)
	o.Retention.MaxBytes = o.SegmentSize
	o.Retention.Readers = func(topic string, _ int32) iter.Seq2[string, int64] {
		if topic != idleTopic {
			return nil
		}
		return maps.All(map[string]int64{"billing": 1})
	}
	cost := storetest.Cost(t, func() {
		must(t, s.SetRetention(o.Retention))
		_, err := s.Retain(t.Context())
		must(t, err)
	})
	if begin, _ := s.Bounds(); begin == 0 || cost.Calls > idleQueues/4 {
		t.Errorf("the log begins at %d after %d reads", begin, cost.Calls)
	}
	s, _ = again(t, s, s.Dir(), o, true)
	if low, end, err := s.QueueBounds(t.Context(), idleTopic, 0); low != 1 || end != 1 || err != nil {
		t.Errorf("an idle queue has %d to %d: %v", low, end, err)
	}
}

// A group has not read the idle queues, whose messages are in a later segment than the deleted ones.
func TestBacklogsAreNotReadForEachDeletedSegment(t *testing.T) {
	o := idleOptions()
	o.Retention.Readers = func(string, int32) iter.Seq2[string, int64] { return maps.All(map[string]int64{"late": 0}) }
	s := storetest.Create(t, t.TempDir(), o)
	storetest.Append(t, s, "orders", 0, 0, 1500)
	storetest.AddQueues(t, s, idleTopic, idleQueues)
	must(t, s.Checkpoint(t.Context()))
	var cost storetest.Usage
	for deleted := int64(1); deleted <= 3; deleted++ {
		_, end := s.Bounds()
		o.Retention.MaxBytes = end - deleted*o.SegmentSize - 1
		cost = storetest.Cost(t, func() {
			must(t, s.SetRetention(o.Retention))
			_, err := s.Retain(t.Context())
			must(t, err)
		})
		if begin, _ := s.Bounds(); begin != deleted*o.SegmentSize {
			t.Fatalf("the log begins at %d after %d segments", begin, deleted)
		}
	}
	if cost.Calls > idleQueues/4 {
		t.Errorf("the third segment costs %d reads", cost.Calls)
	}
}

// After each step, the files that a kill would leave describe the store.
func TestLargeTablesFollowTheStore(t *testing.T) {
	t.Parallel()
	ctx, random, o := t.Context(), storetest.Chance(t), idleOptions()
	s := storetest.Create(t, t.TempDir(), o)
	storetest.AddQueues(t, s, idleTopic, idleQueues)
	storetest.AddTombstones(t, s, goneTopic, idleQueues)
	for range 40 {
		changeQueues(t, s, random)
		must(t, errors.Join(s.Dispatch(ctx), s.Checkpoint(ctx)))
		wantTables(t, s)
	}
	want := s.Deletions()
	killed, _ := again(t, s, s.Dir(), o, true)
	if got := killed.Deletions(); !slices.Equal(got, want) {
		t.Errorf("%d tombstones after a kill, want %d", len(got), len(want))
	}
	wantTables(t, killed)
	storetest.Sound(t, killed)
	must(t, killed.Close())
}

// changeQueues appends to some queues and deletes some. It may truncate the log, or remove a queue table.
func changeQueues(t *testing.T, s *warmlog.Store, random *rand.Rand) {
	ctx := t.Context()
	for range random.IntN(8) {
		topic, id := storetest.LongTopic(fmt.Sprint(random.IntN(2))), random.Int32N(4)
		_, end := s.Bounds()
		_, err := s.Append(ctx, storetest.Message(topic, id, 0, 10))
		must(t, err)
		switch random.IntN(40) {
		case 0, 1, 2, 3, 4, 5:
			must(t, s.DeleteQueue(ctx, topic, id))
		case 6, 7, 8:
			must(t, s.DeleteTopic(ctx, topic))
		case 9:
			must(t, s.Checkpoint(ctx))
			must(t, s.SetRole(ctx, getmessage.Slave))
			must(t, errors.Join(parts.Of(s).Truncate(ctx, end), s.SetRole(ctx, getmessage.Master)))
		case 10:
			if err := os.Remove(layout.Store(s.Dir()).QueueTable(random.IntN(2))); !os.IsNotExist(err) {
				must(t, err)
			}
		}
	}
}

// wantTables compares the files of queue table and tombstones with a store that has just written a checkpoint.
func wantTables(t *testing.T, s *warmlog.Store) {
	t.Helper()
	paths, ends := layout.Store(s.Dir()), map[consumequeue.Named]int64{}
	for _, q := range append(s.Queues(), consumequeue.Named{Topic: warmlog.JournalTopic, ID: work.DeletionQueue}) {
		_, end, err := s.QueueBounds(t.Context(), q.Topic, q.ID)
		if must(t, err); end > 0 {
			ends[consumequeue.Named{Topic: q.Topic, ID: q.ID}] = end
		}
	}
	table, corrupt, err := checkpoint.ReadTable(paths, s.Stats().OnDisk.Checkpointed)
	if table == nil || len(corrupt) > 0 || !table.Complete {
		t.Fatalf("no complete table: %v, %v", corrupt, err)
	}
	if got := table.Ends(); !maps.Equal(got, ends) {
		maps.DeleteFunc(got, func(name consumequeue.Named, end int64) bool { return ends[name] == end })
		t.Fatalf("the table has %d queues, the store %d; other ends: %v", len(table.Ends()), len(ends), got)
	}
	reader, err := warmlog.Open(s.Dir(), warmlog.Options{ReadOnly: true})
	must(t, err)
	got := reader.Deletions()
	must(t, reader.Close())
	if want := s.Deletions(); !slices.Equal(got, want) {
		t.Fatalf("the file has %d tombstones, which differ from the %d of the store", len(got), len(want))
	}
}

// The idle queues have an age of their own. Half of their messages are young, and the others have expired.
func TestCheckOfAgesReadsNoIdleQueueAfterTheDeletionOfASegment(t *testing.T) {
	o, pass := agingOptions(0, map[string]time.Duration{idleTopic: time.Hour, goneTopic: time.Minute})
	o.SegmentSize, o.NoIndex = 64<<10, true
	s := storetest.Create(t, t.TempDir(), o)
	storetest.Append(t, s, "orders", 0, 0, 600)
	storetest.AddQueues(t, s, idleTopic, idleQueues)
	storetest.AddQueues(t, s, goneTopic, idleQueues)
	must(t, s.Checkpoint(t.Context()))
	for range 3 {
		pass(time.Minute)
		retain(t, s)
	}
	_, end := s.Bounds()
	o.Retention.MaxBytes = end - o.SegmentSize*3/2
	cost := storetest.Cost(t, func() {
		must(t, s.SetRetention(o.Retention))
		retain(t, s)
		retain(t, s)
	})
	if begin, _ := s.Bounds(); begin != o.SegmentSize || cost.Calls > idleQueues/4 {
		t.Errorf("the log begins at %d after %d reads", begin, cost.Calls)
	}

	storetest.Append(t, s, goneTopic, 0, 1, 1)
	for range 60 {
		pass(time.Minute)
		retain(t, s)
	}
	for topic, want := range map[string]int64{idleTopic: 1, goneTopic: 2} {
		if low, end, err := s.QueueBounds(t.Context(), topic, 0); low != want || end != want || err != nil {
			t.Errorf("an hour later, a queue has %d to %d, want no message below %d: %v", low, end, want, err)
		}
	}
}
