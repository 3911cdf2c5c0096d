package offline_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/offline"
)

var must = storetest.Must

// Repair rebuilds queues and index from the log. Only a corrupt record stays, and the result names it. A dry run returns
// the same steps and changes nothing.
func TestRepair(t *testing.T) {
	ctx := context.Background()
	corrupt := map[string]struct {
		do   func(t *testing.T, s *storetest.Store)
		lost int // messages
		left int // corrupt records
	}{
		"nothing": {func(*testing.T, *storetest.Store) {}, 0, 0},
		"queue file overwritten": {func(t *testing.T, s *storetest.Store) {
			path, _ := s.QueueFile("orders", 1, 0)
			storetest.WriteAt(t, path, 0, storetest.Body("noise", 0, 0, 400))
		}, 0, 0},
		"queue file missing": {func(t *testing.T, s *storetest.Store) {
			path, _ := s.QueueFile("orders", 1, 25)
			must(t, os.Remove(path))
		}, 0, 0},
		"all queues missing": {func(t *testing.T, s *storetest.Store) { must(t, os.RemoveAll(s.Paths.ConsumeQueue())) }, 0, 0},
		"index overwritten": {func(t *testing.T, s *storetest.Store) {
			storetest.WriteAt(t, s.IndexFiles()[0], 100, storetest.Body("noise", 0, 0, 400))
		}, 0, 0},
		"torn tail": {func(t *testing.T, s *storetest.Store) {
			path, at := s.Segment(s.Pos())
			storetest.WriteAt(t, path, at, s.Encode(storetest.Message("orders", 1, 99, 200), 99, s.Pos(), s.Time)[:150])
			must(t, os.WriteFile(s.Paths.Abort(), nil, 0o644))
		}, 0, 0},
		"record in the middle": {func(t *testing.T, s *storetest.Store) {
			path, at := s.Segment(s.All[20].Offset)
			storetest.Flip(t, path, at+5, 3)
		}, 1, 1},
	}
	for name, row := range corrupt {
		t.Run(name, func(t *testing.T) {
			s := storetest.New(t, t.TempDir(), storetest.Options{SegmentSize: 8 << 10, QueueFileSize: 20 * 20, IndexEntries: 40})
			for n := 0; s.Pos() < 4*8<<10-1000; n++ {
				m := s.Message("orders", int32(n)%3, 60+n*37%200)
				m.Keys = fmt.Sprintf("k%d", n%20)
				s.Put(m)
			}
			s.Close()
			row.do(t, s)
			before := storetest.Tree(t, s.Dir())
			plan, err := offline.Repair(ctx, s.Dir(), warmlog.Options{}, true)
			must(t, err)
			after := storetest.Tree(t, s.Dir())
			if fmt.Sprint(after) != fmt.Sprint(before) {
				t.Error("a dry run changed the store")
			}
			if (len(plan.Steps) > 0) != (name != "nothing") {
				t.Errorf("planned %v", plan.Steps)
			}
			done, err := offline.Repair(ctx, s.Dir(), warmlog.Options{}, false)
			must(t, err)
			if fmt.Sprint(done.Steps) != fmt.Sprint(plan.Steps) || len(done.Left) != row.left {
				t.Errorf("done %v, left %v; planned %v", done.Steps, done.Left, plan.Steps)
			}
			store := storetest.Open(t, s.Dir(), warmlog.Options{})
			got := 0
			for id := range int32(3) {
				got += len(storetest.Drain(t, store, "orders", id, 0).Offsets)
			}
			if got != len(s.All)-row.lost {
				t.Errorf("%d messages, want %d", got, len(s.All)-row.lost)
			}
			v, err := offline.Verify(ctx, store, nil, func(d *message.CorruptionError) {})
			must(t, err)
			if v.Corruption != int64(row.left) || len(v.Behind) > 0 {
				t.Errorf("after the repair: %+v", v)
			}
		})
	}
}

func TestRepairKeepsDeletionsAndRemovedFiles(t *testing.T) {
	ctx := context.Background()
	dir := t.TempDir()
	s := storetest.Create(t, dir, warmlog.Options{})
	storetest.Append(t, s, "deleted", 0, 0, 50)
	storetest.Append(t, s, "orders", 0, 0, 50)
	must(t, s.DeleteTopic(ctx, "deleted"))
	must(t, s.Close())
	queue := filepath.Join(dir, "consumequeue", "orders", "0", "00000000000000000000")
	storetest.Flip(t, queue, 20*7, 3)
	want, err := os.ReadFile(queue)
	must(t, err)
	r, err := offline.Repair(ctx, dir, warmlog.Options{}, false)
	must(t, err)
	if got, err := os.ReadFile(filepath.Join(r.Quarantine, "consumequeue_orders_0_00000000000000000000")); err != nil || !bytes.Equal(got, want) {
		t.Errorf("quarantine has %d bytes of the queue file, want %d: %v", len(got), len(want), err)
	}
	store := storetest.Open(t, dir, warmlog.Options{})
	storetest.Whole(t, store, "orders", 0, 50)
	for _, q := range store.Queues() {
		if q.Topic != "orders" {
			t.Errorf("queue %v is back", q)
		}
	}
}

// The path of the store has characters of a glob pattern, and the topic is as long as a file name can be.
func TestRepairWithUnusualNames(t *testing.T) {
	dir, topic := filepath.Join(t.TempDir(), "disk[1"), strings.Repeat("t", message.MaxTopic)
	s := storetest.New(t, dir, storetest.Options{SegmentSize: 8 << 10, QueueFileSize: 20 * 20, IndexEntries: 40})
	for range 10 {
		m := s.Message(topic, 0, 100)
		m.Keys = "k"
		s.Put(m)
	}
	s.Close()
	path, _ := s.QueueFile(topic, 0, 0)
	for _, path := range append(s.IndexFiles(), path) {
		storetest.WriteAt(t, path, 100, storetest.Body("noise", 0, 0, 200))
	}
	_, err := offline.Repair(context.Background(), dir, warmlog.Options{}, false)
	must(t, err)
	if _, left := storetest.Verify(t, dir); len(left) > 0 {
		t.Errorf("after the repair: %v", left)
	}
	store := storetest.Create(t, dir, warmlog.Options{SegmentSize: 8 << 10, QueueFileSize: 20 * 20})
	must(t, store.Checkpoint(context.Background()))
	must(t, store.Health())
}
